"""The running of other projects' servers."""

import sys

from interop.jvm import serving
from tests.waiting import until


async def test_a_line_of_any_length_is_kept_and_does_not_block_the_server(tmp_path):
    program = (
        "print('ready'); print('x' * 1_000_000); print('end', flush=True); import signal; signal.pause()"
    )
    log = tmp_path / "server.log"
    async with serving([sys.executable, "-c", program], log, b"ready"):
        await until(log.read_bytes, lambda kept: kept.endswith(b"end\n"))
    assert log.read_bytes() == b"ready\n" + b"x" * 1_000_000 + b"\nend\n"
