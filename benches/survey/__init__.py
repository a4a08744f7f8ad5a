"""The survey of costs. `__main__.py` has its usage.

- `rows/`        the table, in one file for each subject
- `table.py`     what a row and a section are
- `commands.py`  how the table writes commands, and their random data
- `steps.py`     the cost of commands that are repeated
- `programs.py`  the cost of the doctor and of other programs
- `queues.py`    the traffic of BullMQ and Sidekiq
- `testbed.py`   the servers of one system, and their CPU time
- `pipe.py`      a connection that does not parse replies
- `run.py`       measures the chosen rows
- `report.py`    prints the rows, the means and the worst rows
"""
