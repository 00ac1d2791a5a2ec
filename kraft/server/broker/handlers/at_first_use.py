"""Loads a handler at its first request. Most nodes never get most kinds of request."""

from __future__ import annotations

from functools import cached_property
from importlib import import_module

from kafkawire.codec.declarations import Message
from kraft.server.broker.network.dispatch import Eventually, MessageHandler, Request


class AtFirstUse:
    """A `MessageHandler`. `name` is `folder.module:Class`, and `method` handles the requests."""

    def __init__(self, name: str, *arguments: object, method: str = "__call__") -> None:
        self._name = name
        self._arguments = arguments
        self._method = method

    @cached_property
    def handler(self) -> MessageHandler:
        """The handler, created from the arguments."""
        module, _, name = self._name.partition(":")
        created = getattr(import_module(f"{__package__}.{module}"), name)(*self._arguments)
        handler: MessageHandler = getattr(created, self._method)
        return handler

    def __call__(self, request: Request, message: Message) -> Eventually[Message]:
        return self.handler(request, message)
