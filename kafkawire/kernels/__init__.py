"""The loops over the records of a batch, as typed Python that mypyc compiles to native code."""

from kafkawire.kernel_library import load_library

IS_COMPILED: bool = load_library(__path__)
"""Whether the modules of this package come from a compiled library. Otherwise their source runs."""
