# For type checkers. At run time, `kraft._MOVED` gives the module itself under this name.
from kraft.client.producing.transactions import *  # noqa: F403
