"""The standard streams: their encoding, a keyboard without echo, and a pipe that has lost its reader."""

import contextlib
import io
import locale
import select
import sys
from collections.abc import Iterator
from typing import Final, TextIO

if sys.platform == "win32":
    import errno
    import msvcrt

    _ECHO_INPUT: Final = 0x4
    _ESCAPE_SEQUENCES: Final = 0x4

    def _change_mode(stream: TextIO, *, add: int = 0, remove: int = 0) -> None:
        import pywintypes
        import win32console

        with contextlib.suppress(pywintypes.error):  # NUL passes for a terminal
            console = win32console.PyConsoleScreenBufferType(msvcrt.get_osfhandle(stream.fileno()))
            console.SetConsoleMode(console.GetConsoleMode() & ~remove | add)

    def set_up_streams() -> None:
        """Make the streams behave as on Linux: UTF-8 and LF in pipes and files, and colours in a console."""
        for stream in (sys.stdout, sys.stderr):
            if isinstance(stream, io.TextIOWrapper) and stream.isatty():
                _change_mode(stream, add=_ESCAPE_SEQUENCES)
            elif isinstance(stream, io.TextIOWrapper):
                stream.reconfigure(encoding="utf-8", errors="backslashreplace", newline="\n")
        if isinstance(sys.stdin, io.TextIOWrapper) and not sys.stdin.isatty():
            sys.stdin.reconfigure(encoding="utf-8", errors="surrogateescape")

    def is_terminal(stream: TextIO) -> bool:
        """Whether a person is at the stream. `isatty` also says so of NUL."""
        raw = getattr(getattr(stream, "buffer", None), "raw", None)
        return stream.isatty() and not isinstance(raw, io.FileIO)

    def terminal_encoding() -> str:
        """The encoding that the terminal expects. A console takes Unicode, whatever the code page."""
        return "utf-8"

    @contextlib.contextmanager
    def without_echo(keyboard: TextIO) -> Iterator[None]:
        """Hide what the person types, except for the end of the line."""
        _change_mode(keyboard, remove=_ECHO_INPUT)
        try:
            yield
        finally:
            _change_mode(keyboard, add=_ECHO_INPUT)
            print(file=sys.stderr)

    def check_reader(out: TextIO) -> None:
        """Do nothing: only a write shows that a pipe's reader has gone."""

    def is_broken_pipe(error: BaseException) -> bool:
        """Whether a write has failed because the pipe's reader has gone."""
        is_invalid_write = isinstance(error, OSError) and error.errno == errno.EINVAL and not error.filename
        return is_invalid_write or isinstance(error, BrokenPipeError)

else:
    _LOCAL_MODES: Final = 3
    """The index of `lflag` in a terminal's attributes."""

    def set_up_streams() -> None:
        """Escape the characters of a name that the locale lacks."""
        if isinstance(sys.stdout, io.TextIOWrapper):
            sys.stdout.reconfigure(errors="backslashreplace")

    def is_terminal(stream: TextIO) -> bool:
        """Whether a person is at the stream."""
        return stream.isatty()

    def terminal_encoding() -> str:
        """The encoding that the terminal expects."""
        return locale.getencoding()

    @contextlib.contextmanager
    def without_echo(keyboard: TextIO) -> Iterator[None]:
        """Hide what the person types, except for the end of the line."""
        import termios

        before = termios.tcgetattr(keyboard)
        silent = termios.tcgetattr(keyboard)
        silent[_LOCAL_MODES] = silent[_LOCAL_MODES] & ~termios.ECHO | termios.ECHONL
        termios.tcsetattr(keyboard, termios.TCSANOW, silent)
        try:
            yield
        finally:
            termios.tcsetattr(keyboard, termios.TCSANOW, before)

    def check_reader(out: TextIO) -> None:
        """Raise BrokenPipeError if the pipe's reader has gone. Otherwise `| head` waits for a match."""
        if hasattr(select, "poll"):
            with contextlib.suppress(io.UnsupportedOperation):
                poll = select.poll()
                poll.register(out, select.POLLERR)
                if any(events & (select.POLLERR | select.POLLHUP) for _, events in poll.poll(0)):
                    raise BrokenPipeError

    def is_broken_pipe(error: BaseException) -> bool:
        """Whether a write has failed because the pipe's reader has gone."""
        return isinstance(error, BrokenPipeError)
