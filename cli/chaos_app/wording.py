"""Puts comparisons into words."""

from cli.chaos_app.comparison import CHECK, Comparison, Difference, ExpectedOutput, Flaw, Outputs
from cli.chaos_app.options import Compared
from kraft.admin.operations.safe_text import counted


def describe_sizes(outputs: Outputs) -> str:
    """Such as `240 records in invoices`."""
    return ", ".join(
        f"{counted(len(records), 'line')} of {name}"
        if name == CHECK
        else f"{counted(len(records), 'record')} in {name}"
        for name, records in outputs.items()
    )


def describe_difference(difference: Difference) -> str:
    """Such as `6 of 240 records of invoices are missing`."""
    verb = "is" if difference.count == 1 else "are"
    if difference.flaw is Flaw.EXTRA:
        return f"{counted(difference.count, difference.unit)} of {difference.output} {verb} in no clean run"
    share = f"{difference.count:,} of {counted(difference.total, difference.unit)}"
    state = "out of order" if difference.flaw is Flaw.REORDERED else difference.flaw
    return f"{share} of {difference.output} {verb} {state}"


def describe_survival(comparison: Comparison, restarts: int) -> str:
    """Such as `ok (6 repeats, 1 restart)`."""
    counts = {"repeat": comparison.repeats, "dead letter": comparison.dead_letters, "restart": restarts}
    remarks = ", ".join(counted(count, noun) for noun, count in counts.items() if count)
    return f"ok ({remarks})" if remarks else "ok"


def describe_rule(output: ExpectedOutput) -> str:
    """Such as `240 records of invoices, in the order of each key, without billed_at`."""
    rule = output.rule
    things = f"{counted(output.size, output.unit)} of {output.name}"
    if rule.compared is Compared.LAST:
        parts = [f"the last values of {things}"]
    else:
        parts = [things, "in the order of each key" if rule.is_ordered else "in any order"]
    if rule.ignored:
        parts.append(f"without {', '.join(sorted(rule.ignored))}")
    line = ", ".join(parts)
    if output.lookalikes:
        line += f"; {output.lookalikes:,} have an equal twin, whose repeat could hide their loss"
    return line
