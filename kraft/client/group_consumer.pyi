# For type checkers. At run time, `kraft._MOVED` gives the module itself under this name.
from kraft.client.consuming.group_consumer import *  # noqa: F403
