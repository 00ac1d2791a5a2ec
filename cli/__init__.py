"""The `kraft` command. `commands` has a module for each noun, on `kraft.admin.operations`.

A command can send no change before `Invocation.proceeds` has agreed. The actions of `top` run the commands,
so both ask for the same confirmations.
"""
