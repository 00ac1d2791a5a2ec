"""Stands in for ZooKeeper's image, which would need a registry. A session ends with its connection."""

import contextlib
import socketserver
import struct
import threading

CREATE = 1
DELETE = 2
GET_DATA = 4
SET_DATA = 5
GET_CHILDREN = 8
PING = 11
CLOSE = -11
STATUS = bytes(68)
NO_NODE = -101
NODE_EXISTS = -110


def sized(data: bytes) -> bytes:
    return len(data).to_bytes(4, "big") + data


def split(data: bytes) -> tuple[bytes, bytes]:
    end = 4 + int.from_bytes(data[:4], "big")
    return data[4:end], data[end:]


class StandIn(socketserver.ThreadingTCPServer):
    daemon_threads = True
    allow_reuse_address = True

    def __init__(self, address: tuple[str, int]) -> None:
        super().__init__(address, Session)
        self.znodes: dict[bytes, bytes] = {}
        self.owners: dict[bytes, Session] = {}
        self.lock = threading.Lock()


class Session(socketserver.StreamRequestHandler):
    server: StandIn

    def handle(self) -> None:
        with contextlib.suppress(OSError):
            self.read()
            self.wfile.write(sized(struct.pack(">iiq", 0, 4000, 1) + sized(bytes(16))))
            while request := self.read():
                number, operation = struct.unpack_from(">ii", request)
                with self.server.lock:
                    error, body = self.answer(operation, *split(request[8:]))
                self.wfile.write(sized(struct.pack(">iqi", number, 1, error) + body))
        with self.server.lock:
            self.answer(CLOSE, b"", b"")

    def read(self) -> bytes:
        return self.rfile.read(int.from_bytes(self.rfile.read(4), "big"))

    def answer(self, operation: int, path: bytes, rest: bytes) -> tuple[int, bytes]:
        znodes = self.server.znodes
        owners = self.server.owners
        if operation == CLOSE:
            for each in [each for each, owner in owners.items() if owner is self]:
                del znodes[each], owners[each]
        elif operation == PING:
            pass
        elif (path in znodes) == (operation == CREATE):
            return NODE_EXISTS if operation == CREATE else NO_NODE, b""
        elif operation in {CREATE, SET_DATA}:
            znodes[path] = split(rest)[0]
            if operation == CREATE and rest[-1]:
                owners[path] = self
            return 0, sized(path) if operation == CREATE else STATUS
        elif operation == DELETE:
            del znodes[path]
            owners.pop(path, None)
        elif operation == GET_DATA:
            return 0, sized(znodes[path]) + STATUS
        elif operation == GET_CHILDREN:
            names = [name for parent, _, name in (each.rpartition(b"/") for each in znodes) if parent == path]
            return 0, len(names).to_bytes(4, "big") + b"".join(map(sized, names))
        return 0, b""


if __name__ == "__main__":
    StandIn(("", 2181)).serve_forever()
