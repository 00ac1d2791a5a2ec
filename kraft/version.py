"""The only source of the version number. The build reads this file."""

__version__ = "0.20.0"


def is_compiled() -> bool:
    """Whether this is the compiled build, whose library `hatch_build.py` adds to the wheel."""
    from importlib.util import find_spec

    return find_spec("kafkawire._compiled__mypyc") is not None
