"""Plants a bug by swapping the code of one function for an edited copy."""

from dataclasses import dataclass

import pytest

from chaos.simulation.planting import Edit


@dataclass(frozen=True)
class PlantedEdit(Edit):
    """With the edit, the test must fail."""

    test_file: str
    test_name: str

    @property
    def node_id(self) -> str:
        return f"tests/{self.test_file}::{self.test_name}"

    def plant(self, patch: pytest.MonkeyPatch) -> None:
        """Raises MisfitError if the function lacks the text."""
        function, code = self.compiled()
        patch.setattr(function, "__code__", code)
