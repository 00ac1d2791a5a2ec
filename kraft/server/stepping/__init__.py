"""Splits long work into steps, so that the event loop serves heartbeats and other clients in between.

Work is a generator that yields after each step (`kafkawire.steps`). Steps that wait for a disk or for the
bucket (`logstore.steps`) are taken by the one `runner`. All times and step sizes are in `budgets`.

A scheduler decides only whose step comes next. The kind of work selects the scheduler:

    work                                 scheduler     order
    -----------------------------------  ------------  ----------------------------------------------------
    a long request of a client           `turns`       young before old; ends when the client leaves
    the reads of fetches                 `read_turns`  round robin; never behind long requests
    reads that would wait for the disk   `loading`     by arrival, in the threads of each log directory
    the decisions of a controller        `step_queue`  strictly by arrival
    upkeep of logs in the background     `spread`      pauses between turns; slow steps in `disk_threads`
    a loop in one coroutine              `pace`        one turn in each pass
"""
