"""A process that imports a node's code once, and forks each node of a local cluster. Linux only.

Imports take four fifths of a node's start. The standard input is a socket to `kraft.launch.forking`:

1. A request is one byte with three descriptors: a channel, the node's log, and the readiness pipe.
2. The channel carries one JSON line with the node's arguments and environment.
3. The server writes two lines to the channel: the process id at once, and the exit status at the end.
"""

import contextlib
import gc
import json
import socket
import sys
from collections.abc import Callable

from kraft.__main__ import find_server, main
from kraft.launch.forking import NO_SYNCS
from kraft.system import posix
from kraft.system.files import skip_syncs
from kraft.system.huge_pages import refuse_huge_pages
from kraft.system.parent_exit import die_with_parent
from kraft.system.posix import os, signal


def _load_node() -> None:
    refuse_huge_pages()  # each node would copy the shared heap into its own huge pages
    gc.disable()  # until the end of `import_node`
    find_server()
    import cli.run  # noqa: F401
    from cli.node_import import import_node

    import_node()
    with contextlib.suppress(ImportError):
        import uvloop  # noqa: F401


def _serve() -> None:
    """Fork for each request. Returns only in a child, which is then set up like `kraft-node run`."""
    channels: dict[int, socket.socket] = {}

    def reap(*_: object) -> None:
        with contextlib.suppress(ChildProcessError):
            while (ended := os.waitpid(-1, os.WNOHANG))[0]:
                with channels.pop(ended[0]) as channel:
                    channel.sendall(b"%d\n" % os.waitstatus_to_exitcode(ended[1]))

    signal.signal(signal.SIGCHLD, reap)
    parent = os.getpid()
    with socket.socket(fileno=os.dup(0)) as requests:
        while descriptors := posix.socket.recv_fds(requests, 1, 3)[1]:
            channel = socket.socket(fileno=descriptors[0])
            log = descriptors[1]
            ready = descriptors[2]
            with channel.makefile("rb") as lines:
                arguments, environment = json.loads(lines.readline())
            signal.pthread_sigmask(signal.SIG_BLOCK, [signal.SIGCHLD])  # until `channels` has the child
            pid = os.fork()
            channels[pid] = channel
            if pid == 0:
                for inherited in channels.values():
                    inherited.close()
                _become_node(
                    [*arguments, "--ready-fd", str(ready), "--parent-pid", str(parent)], environment, log
                )
                return
            channel.sendall(b"%d\n" % pid)
            os.close(log)
            os.close(ready)
            signal.pthread_sigmask(signal.SIG_UNBLOCK, [signal.SIGCHLD])
    sys.exit(0)


def _become_node(arguments: list[str], environment: dict[str, str], log: int) -> None:
    signal.signal(signal.SIGCHLD, signal.SIG_DFL)
    signal.pthread_sigmask(signal.SIG_UNBLOCK, [signal.SIGCHLD])
    os.setsid()
    os.dup2(log, 1)
    os.dup2(log, 2)
    os.close(log)
    os.environ.clear()
    os.environ.update(environment)
    sys.argv = arguments


def fork_nodes(prepare: Callable[[list[str]], None] = lambda _: None) -> None:
    """The server's program. Each node calls `prepare` with its arguments before it runs."""
    die_with_parent(int(sys.argv[1]))
    if NO_SYNCS in sys.argv:
        skip_syncs()
    _load_node()
    _serve()
    prepare(sys.argv)
    main()


if __name__ == "__main__":
    fork_nodes()
