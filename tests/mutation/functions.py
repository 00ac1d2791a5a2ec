"""Replaces the code of a module's functions in this process. No file changes."""

import ast
import functools
import gc
import importlib
import zlib
from collections import Counter
from collections.abc import Iterator
from inspect import CO_OPTIMIZED
from types import CodeType, FunctionType

from tests.mutation.subject import ROOT

Function = ast.FunctionDef | ast.AsyncFunctionDef


@functools.cache
def source_of(path: str) -> str:
    return (ROOT / path).read_text(encoding="utf-8")


def functions_in(scope: ast.Module | ast.ClassDef, prefix: str = "") -> Iterator[tuple[str, Function]]:
    """The functions and methods, with their names. An inner function is a part of its outer function."""
    for node in scope.body:
        if isinstance(node, ast.ClassDef):
            yield from functions_in(node, f"{prefix}{node.name}.")
        elif isinstance(node, Function):
            is_setter = any(ast.unparse(each).endswith(".setter") for each in node.decorator_list)
            yield prefix + node.name + ".setter" * is_setter, node


def statements_in(function: Function) -> list[ast.stmt]:
    """The statements at any depth, in the order of the source."""
    found = [node for node in ast.walk(function) if isinstance(node, ast.stmt) and node is not function]
    return sorted(found, key=lambda node: (node.lineno, node.col_offset))


def keyed_statements(path: str, name: str, function: Function) -> dict[int, ast.stmt]:
    """The statements by keys that depend on no line number, and therefore outlast edits elsewhere."""
    seen: Counter[str] = Counter()
    lines = source_of(path).splitlines()
    keyed = {}
    for statement in statements_in(function):
        text = lines[statement.lineno - 1].strip()
        seen[text] += 1
        keyed[zlib.crc32(f"{path} {name} {text} {seen[text]}".encode())] = statement
    return keyed


class LiveFunctions:
    """The function objects of some modules, also those that only a decorator or a table refers to."""

    def __init__(self, paths: list[str]) -> None:
        self._functions: dict[str, list[FunctionType]] = {str(ROOT / path): [] for path in paths}
        for path in paths:
            importlib.import_module(path.removesuffix(".py").removesuffix("/__init__").replace("/", "."))
        gc.unfreeze()
        for each in gc.get_objects():
            if type(each) is FunctionType and each.__code__.co_filename in self._functions:
                self._functions[each.__code__.co_filename].append(each)

    def install(self, path: str, edited: ast.Module) -> None:
        """Give the functions their code in `edited`, where each must begin in the same line as before."""
        module = compile(ast.fix_missing_locations(edited), ROOT / path, "exec", dont_inherit=True)
        codes = {(code.co_qualname, code.co_firstlineno): code for code in _function_codes(module)}
        for function in self._functions[str(ROOT / path)]:
            place = function.__code__.co_qualname, function.__code__.co_firstlineno
            if place in codes and function.__code__.co_name != "<lambda>":
                function.__code__ = codes[place]


def _function_codes(scope: CodeType) -> Iterator[CodeType]:
    for constant in scope.co_consts:
        if isinstance(constant, CodeType):
            yield from [constant] if constant.co_flags & CO_OPTIMIZED else _function_codes(constant)
