"""Lists the mutants of a module, and draws a sample.

Most operators are mutmut's. Those for strings are left out, as are those that put None in place of an
argument or a value: mypy finds such mistakes, and they would flatter the tests. mutmut lacks an operator that
drops a statement, such as a sync.
"""

import ast
import difflib
import hashlib
import re
from collections import Counter
from collections.abc import Iterable, Iterator
from dataclasses import dataclass
from functools import cached_property

import libcst as cst
from mutmut.mutation import mutators

from tests.mutation.functions import Function, functions_in, keyed_statements, source_of, statements_in

_code_of = cst.Module([]).code_for_node
_REPORTS = re.compile(r"violated|assert_never|.*events\.(debug|info|warning|error)")
"""Calls that only report. The conditions before them have mutants."""


def _dropped(node: cst.BaseSmallStatement) -> Iterator[cst.CSTNode]:
    """Drop a statement that has an effect. Without a local variable, the code would only crash."""
    match node:
        case cst.Expr(value=cst.SimpleString() | cst.Ellipsis()):
            pass
        case cst.Assign(targets=[cst.AssignTarget(target=cst.Attribute() | cst.Subscript())]):
            yield cst.Pass()
        case cst.Expr() | cst.AugAssign() | cst.Del():
            yield cst.Pass()


def _other_extreme(node: cst.Call) -> Iterator[cst.CSTNode]:
    match node.func:
        case cst.Name(value="min" | "max" as name):
            yield node.with_changes(func=cst.Name("min" if name == "max" else "max"))


OPERATORS = (
    (cst.Integer | cst.Float, mutators.operator_number),
    (cst.Name, mutators.operator_name),
    (cst.AugAssign, mutators.operator_augmented_assignment),
    (cst.UnaryOperation, mutators.operator_remove_unary_ops),
    (cst.BaseCompOp | cst.Break | cst.Continue, mutators.operator_keywords),
    (
        cst.BinaryOperation | cst.BooleanOperation | cst.ComparisonTarget | cst.AugAssign,
        mutators.operator_swap_op,
    ),
    (cst.If | cst.IfExp, mutators.operator_if_exp),
    (cst.Match, mutators.operator_match),
    (cst.BaseSmallStatement, _dropped),
    (cst.Call, _other_extreme),
)


@dataclass(frozen=True)
class Mutant:
    """One small edit of one function."""

    name: str
    """A digest of the edit and its function's name, which edits of other code leave as it is."""
    path: str
    function: str
    tree: cst.CSTNode
    right: cst.CSTNode
    wrong: cst.CSTNode

    @cached_property
    def _edited(self) -> str:
        return _code_of(self.tree.deep_replace(self.right, self.wrong))

    @cached_property
    def edit(self) -> list[str]:
        """The lines that go, after `-`, and those that come, after `+`."""
        lines = difflib.ndiff(_code_of(self.tree).splitlines(), self._edited.splitlines())
        return [f"{line[0]} {line[1:].strip()}" for line in lines if line[0] in "+-"]

    @cached_property
    def statement(self) -> tuple[int, int]:
        """The key and the line number of the innermost statement that holds the edit."""
        original = _code_of(self.tree)
        pairs = zip(original.splitlines(), [*self._edited.splitlines(), ""], strict=False)
        line = next(number for number, (right, wrong) in enumerate(pairs, 1) if right != wrong)
        unparsed = statements_in(ast.parse(original).body[0])
        index = max(index for index, each in enumerate(unparsed) if each.lineno <= line <= each.end_lineno)
        function = dict(functions_in(ast.parse(source_of(self.path))))[self.function]
        key, statement = list(keyed_statements(self.path, self.function, function).items())[index]
        return key, statement.lineno

    def module(self) -> ast.Module:
        """The module with the edit."""
        module = ast.parse(source_of(self.path))
        function = dict(functions_in(module))[self.function]
        function.body = ast.increment_lineno(ast.parse(self._edited), function.lineno).body[0].body
        return module


def mutants_of(path: str) -> Iterator[Mutant]:
    """The mutants of the functions' bodies."""
    for name, function in functions_in(ast.parse(source_of(path))):
        tree = cst.parse_statement(ast.unparse(function))
        seen: Counter[str] = Counter()
        for right, wrong in _edits(tree.body, function):
            edit = " ".join(_code_of(_without_body(node)) for node in (right, wrong))
            seen[edit] += 1
            yield Mutant(_digest(f"{path} {name} {edit} {seen[edit]}")[:8], path, name, tree, right, wrong)


def _without_body(node: cst.CSTNode) -> cst.CSTNode:
    return node.test if isinstance(node, cst.If) else node


def _edits(node: cst.CSTNode, function: Function) -> Iterator[tuple[cst.CSTNode, cst.CSTNode]]:
    match node:
        case cst.Annotation() | cst.Assert() | cst.FormattedString() | cst.Raise():
            return
        case cst.Expr(value=cst.Call(func=called)) if _REPORTS.fullmatch(_code_of(called)):
            return
    only_crashes = function.name == "__init__" and isinstance(node, cst.Assign)
    for kind, operator in OPERATORS:
        if isinstance(node, kind) and not only_crashes:
            yield from ((node, wrong) for wrong in operator(node))
    for child in node.children:
        yield from _edits(child, function)


def shuffled(mutants: Iterable[Mutant], seed: int) -> list[Mutant]:
    """A random order, in which new or deleted code does not change the order of the other mutants."""
    return sorted(mutants, key=lambda mutant: _digest(f"{seed} {mutant.name}"))


def _digest(text: str) -> str:
    return hashlib.sha256(text.encode()).hexdigest()
