"""Describes the error of a failed task for the task's dead letter."""

from traceback import TracebackException


def error_text(error: BaseException | str | None) -> str:
    """An exception's type and message in one line, and then its traceback. See `kafkawire.task_errors`."""
    if not isinstance(error, BaseException):
        return "" if error is None else str(error)
    summary = TracebackException.from_exception(error)  # unlike the error, the summary can always be printed
    message = " ".join(str(summary).split())
    first_line = f"{type(error).__qualname__}: {message}" if message else type(error).__qualname__
    has_traceback = error.__traceback__ is not None or error.__cause__ is not None
    return f"{first_line}\n{''.join(summary.format())}" if has_traceback else first_line
