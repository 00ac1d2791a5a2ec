"""Reads facts from the caller's frame, which Python offers in no other way.

- Whether a `for` loop was left by `break` or by an exception. The loop releases its iterator in both cases,
  before `sys.exception()` shows anything. But `break` and `return` have an instruction of their own.
- Whether an exception is in a `finally` clause or in an `except` clause. Only `except` tests or drops it.

Both are read from CPython's bytecode, which each release changes. A wrong answer could commit a record that
the program has not handled. So on a Python that the tests do not cover, no frame is read, and each function
gives the answer with which a record is read again.
"""

import dis
import sys
from collections.abc import Callable
from functools import lru_cache
from types import CodeType, FrameType
from typing import Any, Final

TESTED_PYTHONS: Final = ((3, 14), (3, 15))
READS_FRAMES: Final = sys.implementation.name == "cpython" and sys.version_info[:2] in TESTED_PYTHONS

_LOOP_HEADS: Final = (("GET_ITER", "FOR_ITER"), ("GET_AITER", "GET_ANEXT"))
_BREAKS: Final = frozenset({"POP_TOP", "POP_ITER"})
"""The instructions at which a loop releases its iterator after `break` or `return`."""
_TESTS_OF_EXCEPT: Final = frozenset({"CHECK_EXC_MATCH", "CHECK_EG_MATCH"})
_FILLERS: Final = frozenset({"CACHE", "EXTENDED_ARG", "NOP"})


def begins_loop(frame: FrameType) -> bool:
    """Whether the frame is asking for the iterator of its `for` statement. If in doubt, it is not."""
    if not READS_FRAMES:
        return False
    code = frame.f_code
    position = frame.f_lasti
    return _at(code, position) in _LOOP_HEADS and not _is_in_comprehension(code, position)


class WatchedLoop:
    """The iterator of one `for` statement. `on_end` is told whether `break` or `return` has left the loop."""

    __slots__ = ("__anext__", "__next__", "_code", "_on_end")

    def __init__(self, frame: FrameType, step: Callable[[], Any], on_end: Callable[[bool], None]) -> None:
        # As slots, they add no call to each record.
        self.__anext__ = step
        self.__next__ = step
        self._code = frame.f_code
        self._on_end = on_end

    def __del__(self) -> None:
        frame = sys._getframe().f_back
        if frame is not None and frame.f_code is self._code:
            self._on_end(dis.opname[self._code.co_code[frame.f_lasti]] in _BREAKS)


def caller_state() -> tuple[object, ...]:
    """A value that stays equal while the caller's caller is at one place, and no new exception passes there.

    An exception that is under way shows in the references to the frame, since its traceback has some. If in
    doubt, the value equals no other value.
    """
    if not READS_FRAMES:
        return (object(),)
    frame = sys._getframe(1).f_back
    return () if frame is None else (id(frame), frame.f_code, frame.f_lasti, sys.getrefcount(frame))


def is_in_finally(error: BaseException) -> bool:
    """Whether the exception that is being handled is in a `finally` clause, and so will be raised on.

    If in doubt, it is.
    """
    if not READS_FRAMES:
        return True
    if error.__traceback__ is None:
        return False
    frame = error.__traceback__.tb_frame  # a traceback begins at the frame that its exception has reached
    return _is_finally(frame.f_code, frame.f_lasti)


@lru_cache(256)
def _is_in_comprehension(code: CodeType, position: int) -> bool:
    """Whether a loop belongs to a comprehension, whose loops have the same instructions as a statement.

    After an exception, a comprehension drops its values and restores the variables that it has hidden. That
    cleanup block begins with SWAP, which no block of a statement does.
    """
    bytecode: Any = dis.Bytecode(code)
    blocks = (entry.target for entry in bytecode.exception_entries if entry.start <= position < entry.end)
    return any(_at(code, block)[0] == "SWAP" for block in blocks)


@lru_cache(256)
def _is_finally(code: CodeType, position: int) -> bool:
    """Whether the innermost running clause at this position is a `finally`.

    A clause begins with PUSH_EXC_INFO. The exception table sends failures in a clause to its cleanup block.
    """
    bytecode: Any = dis.Bytecode(code)
    entries = getattr(bytecode, "exception_entries", ())
    names = {instruction.offset: instruction.opname for instruction in bytecode}

    def target(at: int | None) -> int | None:
        return next(
            (entry.target for entry in entries if at is not None and entry.start <= at < entry.end), None
        )

    clauses = {target(at): at for at, name in names.items() if name == "PUSH_EXC_INFO"}

    def clause_of(start: int) -> int | None:
        at = target(start)
        for _ in entries:
            if at is None or at in clauses:
                break
            # The clause of an enclosing `try` or `with` has not begun: go on behind its cleanup block.
            at = target(target(at) if names[at] == "PUSH_EXC_INFO" else at)
        return None if at is None else clauses.get(at)

    clause = clause_of(position)
    if clause is None or _at(code, clause)[-1] in ("POP_TOP", "WITH_EXCEPT_START"):  # `except:`, or `with`
        return False
    return all(clause_of(at) != clause for at, name in names.items() if name in _TESTS_OF_EXCEPT)


def _at(code: CodeType, position: int) -> tuple[str, ...]:
    """The names of the instruction at this position, and of the next instruction."""
    names = (dis.opname[opcode] for opcode in code.co_code[position : position + 32 : 2])
    return tuple(name for name in names if name not in _FILLERS)[:2]
