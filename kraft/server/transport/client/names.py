"""Resolves the host names of peers for aiohttp, without a timeout."""

import socket

from aiohttp.abc import AbstractResolver, ResolveResult

from kraft.process.name_lookups import getaddrinfo


def _numeric(address: tuple[object, ...]) -> str:
    """The numeric address, with the scope that a link-local address needs."""
    host = str(address[0])
    scope = address[3] if len(address) > 3 else 0
    return f"{host}%{scope}" if scope and "%" not in host else host


class SharedLookupResolver(AbstractResolver):
    """An aiohttp resolver that uses the shared lookups."""

    async def resolve(
        self, host: str, port: int = 0, family: socket.AddressFamily = socket.AF_INET
    ) -> list[ResolveResult]:
        """The addresses of a name; raises OSError."""
        found = await getaddrinfo(
            host, None, family=family, type=socket.SOCK_STREAM, flags=socket.AI_ADDRCONFIG
        )
        flags = int(socket.AI_NUMERICHOST | socket.AI_NUMERICSERV)
        return [
            ResolveResult(
                hostname=host, host=_numeric(address), port=port, family=found_family, proto=0, flags=flags
            )
            for found_family, _, _, _, address in found
        ]

    async def close(self) -> None:
        """There are no resources to release."""
