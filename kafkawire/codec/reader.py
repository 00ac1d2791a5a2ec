"""The cursor over the fields of one message. It is a kernel, so that an install compiles it."""

from kafkawire.kernels.fields import FieldReader

__all__ = ["FieldReader"]
