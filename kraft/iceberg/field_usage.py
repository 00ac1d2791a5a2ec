"""Finds in a query's syntax tree how the query uses each field, which decides how the field is read.

A field is followed through aliases, subqueries, and the functions that return one of their arguments. Any
other function, and every cast, makes a new value. So `max(price)` orders the field `price`, also by way of
`price AS p`, while `max(price::DOUBLE)` only reads the field.
"""

import re
from collections import defaultdict
from collections.abc import Iterable, Iterator, Mapping, Sequence
from enum import Flag, auto
from typing import Any, Final, NamedTuple

from kraft.iceberg.statements import SyntaxNode, table_name


class Use(Flag):
    """The ways in which a result can depend on a field."""

    READ = auto()
    """An expression names the field. `SELECT *` does not."""
    EQUATED = auto()
    ORDERED = auto()
    """The field is sorted, compared by `<` and its like, or used like a number."""
    TESTED_FOR_NULL = auto()
    TOLD_APART = auto()
    """The field is grouped, made distinct, or equated with something else than a number."""


_ORDERING: Final = re.compile(
    r"compare_((less|greater)than\w*|(not_)?between)|greatest|least|(approx_)?quantile\w*|median|mad"
    r"|(list_|array_)?(min|max|sum|avg|mean|(reverse_)?sort)|(stddev|var)(iance|_pop|_samp)?"
    r"|[-+*/%]|//|abs|round"
)
_ORDERING_BY_SECOND: Final = re.compile(r"arg_?(min|max)(_null)?|(min|max)_by")
_EQUATING: Final = re.compile(r"compare_((not)?equal|(not_)?in|(not_)?distinct_from)")
_TESTING_FOR_NULL: Final = frozenset({"operator_is_null", "operator_is_not_null", "count"})
_EXTRACTING: Final = re.compile(r"(array|list|struct)_extract|unnest")
_RETURNING_ANY: Final = frozenset({"operator_coalesce", "ifnull", "greatest", "least", "list_value"})
_RETURNING_FIRST: Final = re.compile(
    r"nullif|[lr]?trim|lower|upper|replace|min|max|mode|(first|last|any|nth)(_value)?|lag|lead|list|array_agg"
    rf"|flatten|map_values|array_slice|list_(filter|distinct|sort)|{_ORDERING_BY_SECOND.pattern}"
)
_CLAUSES_APART: Final = ("cte_map", "from_table", "select_list", "modifiers")
_SORT_KEYS: Final = ("order_bys", "orders", "arg_orders")

TableName = tuple[str, ...]


class _Field(NamedTuple):
    """A column of a topic, or a field within one. An altered value may have lost its empty texts."""

    table: TableName
    name: str
    is_altered: bool = False


_Fields = frozenset[_Field]
_NONE: Final = _Fields()


class _Column(NamedTuple):
    """A column of a table or of a subquery, and the fields whose values the column has."""

    name: str
    fields: _Fields
    table: str = ""


class _Scope(NamedTuple):
    """The visible columns, from the innermost query outwards, and the tables of WITH."""

    levels: tuple[Sequence[_Column], ...] = ((),)
    tables: Mapping[str, Sequence[_Column]] = {}

    def within(self, *levels: Sequence[_Column]) -> _Scope:
        return self._replace(levels=(*levels, *self.levels))


def spelled_names(node: Any) -> Iterator[str]:
    """The names of columns and fields in a tree, as the query spells them."""
    if isinstance(node, dict):
        for key in ("column_names", "using_columns", "exclude_list"):
            yield from node.get(key) or ()
        if "class" in node and _EXTRACTING.fullmatch(_operation(node)):
            yield from (child["text"] for child in node["children"][1:] if "text" in child)
        node = list(node.values())
    if isinstance(node, list):
        for part in node:
            yield from spelled_names(part)


class FieldUsage:
    """The uses of the fields of `tables`, which has the columns of each topic. Names ignore case."""

    def __init__(self, query: SyntaxNode, tables: Mapping[TableName, Iterable[str]]) -> None:
        self._uses: dict[tuple[TableName, str], Use] = defaultdict(lambda: Use(0))
        self._tables = {
            tuple(map(str.casefold, table)): [
                _Column(name, _Fields([_Field(table, name)])) for name in map(str.casefold, names)
            ]
            for table, names in tables.items()
        }
        self._query(query, _Scope())

    def of(self, table: TableName, name: str) -> Use:
        """All uses of one field."""
        return self._uses[table, name.casefold()]

    def names_read(self, table: TableName) -> set[str]:
        """The fields of one table that an expression names, in lower case."""
        return {name for (owner, name), use in self._uses.items() if owner == table and use & Use.READ}

    def _note(self, use: Use, fields: _Fields) -> _Fields:
        for field in fields:
            if not (field.is_altered and use is Use.TESTED_FOR_NULL):
                self._uses[field.table, field.name] |= use
        return fields

    def _query(self, node: SyntaxNode, scope: _Scope) -> list[_Column]:
        """The result's columns."""
        for entry in node["cte_map"]["map"]:
            definition = entry["value"]
            columns = self._query(definition.get("query_node") or definition["query"]["node"], scope)
            scope = scope._replace(
                tables={**scope.tables, entry["key"].casefold(): _renamed(columns, definition["aliases"])}
            )
        result: list[_Column] = []
        if node["type"] == "SELECT_NODE":
            # An alias of the select list is visible too, unless a table has a column of that name.
            scope = scope.within(self._table(node["from_table"], scope), result)
            for item in node["select_list"]:
                result += self._selected(item, scope)
            self._evaluate_all({key: node[key] for key in node if key not in _CLAUSES_APART}, scope)
            self._note_groups(node, result, scope)
        else:
            for part in filter(None, node.get("children") or map(node.get, ("left", "right"))):
                is_by_name = node.get("setop_type") == "UNION_BY_NAME"
                result = _united(result, self._query(part, scope), is_by_name=is_by_name)
            scope = scope.within(result)
            if node.get("setop_all") is False:
                self._note(Use.TOLD_APART, _joined(result))
        for modifier in node["modifiers"]:
            if modifier["type"] == "DISTINCT_MODIFIER":
                keys = [self._sort_key(key, result, scope) for key in modifier["distinct_on_targets"]]
                self._note(Use.TOLD_APART, _NONE.union(*keys) if keys else _joined(result))
            for order in modifier.get("orders", ()):
                self._note(Use.ORDERED, self._sort_key(order["expression"], result, scope))
        return result

    def _note_groups(self, node: SyntaxNode, result: Sequence[_Column], scope: _Scope) -> None:
        """GROUP BY may name a column of the result by its number. ALL stands for the plain columns."""
        keys = node["group_expressions"]
        if node["aggregate_handling"] == "FORCE_AGGREGATES":
            keys = [item for item in node["select_list"] if item["class"] in ("COLUMN_REF", "STAR")]
        for key in keys:
            fields = self._sort_key(key, result, scope) if _is_number(key) else self._evaluate(key, scope)
            self._note(Use.TOLD_APART, fields)

    def _sort_key(self, node: SyntaxNode, result: Sequence[_Column], scope: _Scope) -> _Fields:
        """In ORDER BY, a number, a plain name and ALL stand for columns of the result."""
        is_name = len(node.get("column_names", ())) == 1
        if node["class"] == "CONSTANT" and node["text"].isdecimal():
            node = {"class": "POSITIONAL_REFERENCE", "index": int(node["text"])}
        is_of_result = is_name or node["class"] in ("STAR", "POSITIONAL_REFERENCE")
        return self._evaluate(node, scope.within(result) if is_of_result else scope)

    def _table(self, node: SyntaxNode, scope: _Scope) -> list[_Column]:
        """The columns of a FROM clause."""
        columns: Sequence[_Column] = ()
        match node["type"]:
            case "JOIN":
                left = self._table(node["left"], scope)
                both = left + self._table(node["right"], scope.within(left))
                self._evaluate_all(node["condition"], scope.within(both))
                for name in node["using_columns"]:
                    self._note(Use.READ | Use.EQUATED | Use.TOLD_APART, _resolved([name], scope.within(both)))
                return both
            case "BASE_TABLE":
                name = tuple(map(str.casefold, table_name(node)))
                columns = scope.tables.get(".".join(name), self._tables.get(name, ()))
            case "SUBQUERY":
                columns = self._query(node["subquery"]["node"], scope)
            case "TABLE_FUNCTION":
                columns = [_Column("unnest", self._evaluate(node["function"], scope))]
            case "PIVOT":
                columns = self._table(node["source"], scope)
                self._evaluate_all([node["aggregates"], node["pivots"]], scope.within(columns))
            case "SHOW_REF" if node["query"] and node["show_type"] == "SUMMARY":
                self._note(Use.READ | Use.ORDERED, _joined(self._query(node["query"], scope)))
        table = (node.get("alias") or node.get("table_name", "")).casefold()
        return [
            column._replace(table=table) for column in _renamed(columns, node.get("column_name_alias", ()))
        ]

    def _selected(self, node: SyntaxNode, scope: _Scope) -> list[_Column]:
        if node["class"] == "STAR":
            return self._expanded(node, scope)
        name = node["alias"] or node.get("column_names", [""])[-1]
        return [_Column(name.casefold(), self._evaluate(node, scope))]

    def _expanded(self, star: SyntaxNode, scope: _Scope) -> list[_Column]:
        """The columns of `*` or of COLUMNS."""
        table = star["relation_name"].casefold()
        chooser = star.get("expr") or {}
        if chooser.get("class") == "STAR":
            return self._expanded(chooser, scope)
        excluded = set(map(str.casefold, star["exclude_list"]))
        replaced = {
            replacement["key"].casefold(): self._evaluate(replacement["value"], scope)
            for replacement in star["replace_list"]
        }
        renamed = {
            renaming["key"]["column"].casefold(): renaming["value"].casefold()
            for renaming in star["rename_list"]
        }
        return [
            _Column(renamed.get(name, name), replaced.get(name, fields))
            for name, fields, owner in scope.levels[0]
            if table in ("", owner) and name not in excluded and _is_chosen(name, chooser)
        ]

    def _evaluate_all(self, node: Any, scope: _Scope) -> list[_Fields]:
        """Evaluate the outermost expressions within a part of the tree."""
        if isinstance(node, dict) and "class" in node:
            return [self._evaluate(node, scope)]
        if not isinstance(node, dict | list):
            return []
        parts = node.values() if isinstance(node, dict) else node
        return [fields for part in parts for fields in self._evaluate_all(part, scope)]

    def _evaluate(self, node: SyntaxNode, scope: _Scope) -> _Fields:
        """Note the uses within an expression. Returns the fields whose values the expression passes on."""
        match node["class"]:
            case "COLUMN_REF":
                return self._note(Use.READ, _resolved(node["column_names"], scope))
            case "POSITIONAL_REFERENCE":
                return self._note(Use.READ, _joined(scope.levels[0][node["index"] - 1 : node["index"]]))
            case "STAR":
                return self._note(Use.READ, _joined(self._expanded(node, scope)))
            case "CASE":
                self._evaluate_all([check["when_expr"] for check in node["case_checks"]], scope)
                branches = [*(check["then_expr"] for check in node["case_checks"]), node["else_expr"]]
                return _altered(self._evaluate_all(branches, scope))
            case "SUBQUERY":
                fields = _joined(self._query(node["subquery"]["node"], scope))
                operands = [*self._evaluate_all(node.get("child"), scope), fields]
                self._apply(node["comparison_type"].lower(), operands)
                if _EQUATING.fullmatch(node["comparison_type"].lower()):
                    self._note(Use.TOLD_APART, _NONE.union(*operands))
                return fields if node["subquery_type"] == "SCALAR" else _NONE
        return self._call(node, scope)

    def _call(self, node: SyntaxNode, scope: _Scope) -> _Fields:
        """Evaluate a function, an operator or a cast."""
        operation = _operation(node)
        orders = [node.get(key) for key in _SORT_KEYS]
        self._note(Use.ORDERED, _NONE.union(*self._evaluate_all(orders, scope)))
        self._note(Use.TOLD_APART, _NONE.union(*self._evaluate_all(node.get("partitions"), scope)))
        operands: list[_Fields] = []
        for argument in node.get("children", ()):
            if argument["class"] == "LAMBDA" and operands:  # the variable has the items of the first operand
                variables = [_Column(name.casefold(), operands[0]) for name in spelled_names(argument["lhs"])]
                operands.append(self._evaluate(argument["expr"], scope.within(variables[:1])))
            else:
                operands.append(self._evaluate(argument, scope))
        others = {key: part for key, part in node.items() if key not in ("class", "children", *_SORT_KEYS)}
        further = self._evaluate_all(others, scope)
        operands = operands or further
        if operands and _EXTRACTING.fullmatch(operation):
            names = [child["text"] for child in node["children"][1:] if "text" in child]
            return self._note(Use.READ, _within(operands[0], names))
        if _EQUATING.fullmatch(operation) and any(map(_is_number, _arguments(node))):
            self._note(Use.ORDERED, _NONE.union(*operands))  # DuckDB would round '10.4' to equal 10
        elif _EQUATING.fullmatch(operation) or node.get("distinct"):
            self._note(Use.TOLD_APART, _NONE.union(*operands))
        return self._apply(operation, operands)

    def _apply(self, operation: str, operands: list[_Fields]) -> _Fields:
        every = _NONE.union(*operands)
        if _ORDERING.fullmatch(operation):
            self._note(Use.ORDERED, every)
        elif _ORDERING_BY_SECOND.fullmatch(operation):
            self._note(Use.ORDERED, _NONE.union(*operands[1:]))
        elif _EQUATING.fullmatch(operation):
            self._note(Use.EQUATED, every)
        elif operation in _TESTING_FOR_NULL:
            self._note(Use.TESTED_FOR_NULL, every)
        if operation in ("if", "list_transform"):
            return _altered(operands[1:])
        if operation in _RETURNING_ANY:
            return _altered(operands)
        return _altered(operands[:1]) if _RETURNING_FIRST.fullmatch(operation) else _NONE


def _operation(node: SyntaxNode) -> str:
    return str(node.get("function_name") or node["type"]).lower()


def _arguments(node: SyntaxNode) -> list[SyntaxNode]:
    return node.get("children") or [node[side] for side in ("left", "right") if side in node]


def _is_number(node: SyntaxNode) -> bool:
    return bool(node.get("is_number"))


def _joined(columns: Iterable[_Column]) -> _Fields:
    return _NONE.union(*(column.fields for column in columns))


def _altered(operands: Iterable[_Fields]) -> _Fields:
    return _Fields(field._replace(is_altered=True) for fields in operands for field in fields)


def _within(fields: _Fields, path: Iterable[str]) -> _Fields:
    """The fields along a path. The outer field stays, since the path may also be the key of a map."""
    return fields | {field._replace(name=name.casefold()) for name in path for field in fields}


def _resolved(names: Sequence[str], scope: _Scope) -> _Fields:
    """The fields of a dotted name, which may begin with a table, and go on into a struct."""
    parts = [name.casefold() for name in names]
    for columns in scope.levels:
        for at in reversed(range(len(parts))):
            found = [
                column
                for column in columns
                if column.name == parts[at] and (not at or column.table == parts[at - 1])
            ]
            if found:
                return _within(_joined(found), parts[at + 1 :])
    return _joined(column for columns in scope.levels for column in columns if [column.table] == parts)


def _is_chosen(name: str, chooser: SyntaxNode) -> bool:
    """Whether COLUMNS has a column. A lambda, or a pattern that only DuckDB knows, may choose any."""
    if listed := [child["text"].casefold() for child in chooser.get("children", ()) if "text" in child]:
        return name in listed or _operation(chooser) != "list_value"
    try:
        return bool(re.search(chooser.get("text", ""), name, re.IGNORECASE))
    except re.error:
        return True


def _renamed(columns: Sequence[_Column], names: Sequence[str]) -> list[_Column]:
    first = (column._replace(name=name.casefold()) for column, name in zip(columns, names, strict=False))
    return [*first, *columns[len(names) :]]


def _united(first: Sequence[_Column], second: Sequence[_Column], *, is_by_name: bool) -> list[_Column]:
    united = {column.name if is_by_name else at: column for at, column in enumerate(first)}
    for at, column in enumerate(second):
        known = united.setdefault(key := column.name if is_by_name else at, column)
        united[key] = known._replace(fields=known.fields | column.fields)
    return list(united.values())
