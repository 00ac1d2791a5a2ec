"""Starts, stops and limits child processes. A child gets no Ctrl-C: its parent decides when it ends.

`posix_processes` and `windows_processes` implement the same names. The former documents them.
"""

import sys

if sys.platform == "win32":
    from kraft.system import windows_processes as _own
else:
    from kraft.system import posix_processes as _own

# In the parent.
start_with_pipe = _own.start_with_pipe
start_with_socket = _own.start_with_socket
send_socket = _own.send_socket
ask_to_stop = _own.ask_to_stop
pause = _own.pause
resume = _own.resume
kill = _own.kill
kill_group = _own.kill_group
guard_group = _own.guard_group
was_killed = _own.was_killed
describe_exit = _own.describe_exit
split_command = _own.split_command

# In the child.
inherited_pipe = _own.inherited_pipe
parent_socket = _own.parent_socket
receive_socket = _own.receive_socket
lead_group = _own.lead_group
keep_from_children = _own.keep_from_children
lower_priority = _own.lower_priority
raise_file_limit = _own.raise_file_limit
limit_memory = _own.limit_memory
limit_cpu = _own.limit_cpu
replace_process = _own.replace_process
