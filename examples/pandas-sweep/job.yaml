version: 1
name: pandas-sweep
environment:
  conda: [python=3.12, numpy, pandas]
shards:
  csv: params.csv
run: [python, simulate.py, '{rate}']
outputs: ['*.png']
