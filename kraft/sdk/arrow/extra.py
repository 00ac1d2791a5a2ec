"""The entry to Arrow, which loads pyarrow on first use."""

from typing import TYPE_CHECKING, Any

from kraft.sdk.errors import UsageError

if TYPE_CHECKING:
    from kraft.sdk.arrow.frames import FrameBuilder, RecordSource


def frame_builder(source: RecordSource[Any, Any], *, headers: bool) -> FrameBuilder:
    """Make the builder of one table; raises UsageError without pyarrow."""
    try:
        import pyarrow  # noqa: F401
    except ImportError as error:
        raise UsageError("The module pyarrow is missing. Install kraft-node's extra `arrow`.") from error
    from kraft.sdk.arrow.frames import FrameBuilder

    return FrameBuilder(source, headers=headers)
