"""The entry to Arrow, which loads pyarrow on first use."""

from typing import TYPE_CHECKING, Any

from kraft.sdk.arrow.decimals import DECIMAL_DIGITS
from kraft.sdk.errors import UsageError

if TYPE_CHECKING:
    from kraft.sdk.arrow.frames import FrameBuilder, RecordSource


def frame_builder(source: RecordSource[Any, Any], *, headers: bool, decimal_scale: int) -> FrameBuilder:
    """Make the builder of one table; raises UsageError without pyarrow."""
    if type(decimal_scale) is not int or not 0 <= decimal_scale <= DECIMAL_DIGITS:
        raise UsageError(f"decimal_scale is {decimal_scale!r}. Pass a number from 0 to {DECIMAL_DIGITS}.")
    try:
        import pyarrow  # noqa: F401
    except ImportError as error:
        raise UsageError("The module pyarrow is missing. Install kraft-node's extra `arrow`.") from error
    from kraft.sdk.arrow.frames import FrameBuilder

    return FrameBuilder(source, headers=headers, decimal_scale=decimal_scale)
