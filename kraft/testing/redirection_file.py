"""Names the file in which a test's process lists its redirections for `kraft.sdk.redirections`.

Every pytest run imports this module, so it needs only the standard library.
"""

import os
import tempfile

_VARIABLE = "_KRAFT_REDIRECTIONS"


def own_path() -> str:
    """The path of this process's file. A variable names it to children, before the files of its ancestors."""
    paths = [path for path in os.environ.get(_VARIABLE, "").split(os.pathsep) if path]
    ending = f"-{os.getpid()}.json"
    if not paths or not paths[0].endswith(ending):
        name = f"kraft-redirections-{os.urandom(12).hex()}{ending}"
        paths.insert(0, os.path.join(tempfile.gettempdir(), name))
        os.environ[_VARIABLE] = os.pathsep.join(paths)
    return paths[0]
