"""Stands in for ZooKeeper's image, which would need a registry. It grants each claim of a broker."""

import socketserver
import struct

SESSION_MS = 4000
RESPONSE = struct.pack(">6i", 20, 0, SESSION_MS, 0, 0, 0)
"""The same bytes accept a session, list no brokers, and confirm a new znode."""


class Session(socketserver.StreamRequestHandler):
    def handle(self) -> None:
        while size := self.rfile.read(4):
            self.rfile.read(int.from_bytes(size))
            self.wfile.write(RESPONSE)


if __name__ == "__main__":
    socketserver.ThreadingTCPServer(("", 2181), Session).serve_forever()
