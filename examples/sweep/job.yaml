# One simulation for each row of scenarios.csv. This folder is the working directory, so simulate.py can import epidemic.py.
version: 1
name: sweep
run: [python3, simulate.py, --infection, '{infection}', --recovery, '{recovery}', --out, 'curves/{scenario}.csv']
shards:
  csv: scenarios.csv
outputs: [curves/*]
limits: { memoryMiB: 256, timeoutSeconds: 60 }
