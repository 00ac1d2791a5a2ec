"""Textual's driver for this system's terminal, which `kraft top` uses."""

import sys
from contextlib import suppress

if sys.platform == "win32":
    from textual.drivers.windows_driver import WindowsDriver

    ScreenDriver = WindowsDriver
else:
    from textual.drivers.linux_driver import LinuxDriver

    class ScreenDriver(LinuxDriver):
        """The driver for Linux and macOS."""

        def run_input_thread(self) -> None:
            """Drop input that is not UTF-8, such as an umlaut in Latin-1. Textual's driver would crash."""
            while not self.exit_event.is_set():
                with suppress(UnicodeDecodeError):
                    super().run_input_thread()
