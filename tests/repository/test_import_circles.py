"""The contract against import cycles finds a cycle. `make lint` applies the contract to the product."""

from grimp import ImportGraph

from tests.repository.acyclic_modules import AcyclicModules


def test_a_cycle_breaks_the_contract() -> None:
    contract = AcyclicModules("cycles", {}, {})
    graph = ImportGraph()
    for importer, imported in ("ab", "ac", "bc"):
        graph.add_import(importer=importer, imported=imported)
    assert contract.check(graph, verbose=False).kept

    graph.add_import(importer="c", imported="b")
    check = contract.check(graph, verbose=False)
    assert not check.kept
    assert set(check.metadata["cycle"]) == {"b", "c"}
