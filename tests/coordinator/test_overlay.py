"""An overlay behaves like a copy of its base."""

from coordinator.group.overlay import Overlay


def test_an_update_overwrites_restores_and_adds_keys_without_changing_the_base() -> None:
    base = {"kept": 0, "overwritten": 0, "restored": 0}
    overlay = Overlay(base)
    del overlay["restored"]
    overlay.update({"overwritten": 1, "restored": 2, "added": 3})
    assert sorted(overlay.items()) == [("added", 3), ("kept", 0), ("overwritten", 1), ("restored", 2)]
    assert len(overlay) == 4
    assert base == {"kept": 0, "overwritten": 0, "restored": 0}
