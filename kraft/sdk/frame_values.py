"""Turns the values in the rows of a data frame into Python's types, without importing numpy or pandas."""

from typing import Any


def is_frame_value(value: object) -> bool:
    """Whether a value's type belongs to numpy or pandas."""
    return type(value).__module__.partition(".")[0] in ("numpy", "pandas")


def native_value(value: Any) -> object:
    """The equal Python value of a numpy, pandas or freezegun value; raises TypeError. For `enc_hook`."""
    name = type(value).__name__
    if is_frame_value(value):
        if name in ("NaTType", "NAType"):
            return None
        if name in ("Timestamp", "Timedelta"):
            if value.nanosecond if name == "Timestamp" else value.nanoseconds:
                raise _too_precise(name)
            return value.to_pydatetime() if name == "Timestamp" else value.to_pytimedelta()
        if name in ("datetime64", "timedelta64"):
            return _time_value(value)
        if name == "ndarray" and value.ndim:
            return list(value) if value.dtype.kind in "Mm" else value.tolist()
        if getattr(value, "ndim", None) == 0 and not is_frame_value(item := value.item()):
            return item
    if type(value).__module__ == "freezegun.api":  # msgspec refuses subclasses of `datetime` and `date`
        return type(value).__base__(*value.__reduce_ex__(4)[1])  # type: ignore[misc]
    raise TypeError(f"Encoding objects of type {name} is unsupported")


def _time_value(value: Any) -> object:
    if not isinstance(item := value.item(), int):  # numpy gives nanoseconds as a number
        return item
    rounded = value.astype(f"{type(value).__name__}[us]")
    if rounded != value or isinstance(item := rounded.item(), int):
        raise _too_precise(type(value).__name__)
    return item


def _too_precise(name: str) -> TypeError:
    return TypeError(f"The `{name}` has nanoseconds, which Python lacks; round the value to microseconds")
