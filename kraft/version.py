"""The only source of the version number. The build reads this file."""

__version__ = "0.22.0"
