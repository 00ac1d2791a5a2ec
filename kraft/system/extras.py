"""Says how to get one of the package's extras where this process runs."""

import os


def how_to_get(extra: str) -> str:
    """The remedy for a missing extra, as a clause. Nobody runs pip in the container image."""
    if "KRAFT_IMAGE_ROOT" in os.environ:
        return "use the full image instead of the slim one"
    return f"pip install 'kraft-node[{extra}]'"
