"""A pytest plugin that runs each test with its planted bug, and requires the test to fail."""

import traceback

import pytest

from chaos.simulation.planting import fits
from tests.planted.bugs import BUGS


def _is_misfit(failure: BaseException) -> bool:
    """Whether an outdated edit broke the product's code. Such a failure proves nothing."""
    *_, (frame, _) = traceback.walk_tb(failure.__traceback__)
    return not fits(repr(failure)) and not frame.f_globals["__name__"].startswith("tests.")


@pytest.hookimpl(wrapper=True)
def pytest_pyfunc_call(pyfuncitem: pytest.Function):
    (name,) = (name for name, bug in BUGS.items() if bug.node_id == pyfuncitem.nodeid)
    with pytest.MonkeyPatch.context() as patch:
        BUGS[name].plant(patch)
        try:
            yield
        except (Exception, pytest.fail.Exception) as failure:
            if _is_misfit(failure):
                raise
            print(f"{name}: {failure!r:.200}")
            return True
    pytest.fail(f"the test does not notice the planted bug {name}")
