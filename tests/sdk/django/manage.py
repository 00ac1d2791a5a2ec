"""The `manage.py` of the tests' workers. As in many projects, `main` does some setup of its own."""

import os
import sys

from django.core.management import execute_from_command_line


def main() -> None:
    os.environ["DJANGO_SETTINGS_MODULE"] = "tests.sdk.django.settings"
    sys.setrecursionlimit(1234)
    if lock := os.environ.get("ONLY_ONCE"):
        os.mkdir(lock)
    execute_from_command_line(sys.argv)


if __name__ == "__main__":
    main()
