"""`kraft chaos app`: tells whether the user's own program loses records.

`command` has the flags, and `running` starts the cluster. `trial` decides which runs happen: clean runs, from
which `comparison` learns the right result, and then one run for each of the `faults`.

A `run` resets the `stage`, starts the program's `instances`, and sends the `feed`. The instances reach the
brokers through the `proxy`, which notes their `traffic` and lets a fault catch a request.

`verdict` sums the runs up, `lessons` explains a finding, and `report` writes both.
"""
