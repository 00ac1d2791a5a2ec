"""The settings of the tests' workers, from the JSON in `DJANGO_TEST`."""

import json
import os

globals().update(json.loads(os.environ["DJANGO_TEST"]))
