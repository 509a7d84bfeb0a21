# Three steps: split a file, sum each part, and merge the sums.
# corpgrid submit examples/pipeline/pipeline.yaml --out results
version: 1
jobs:
  split:
    run: mkdir parts && split -l 6 sales.csv parts/
    outputs: [parts/*]
  sum:
    from: [split]
    shards: { each: parts/* } # one shard for each file that split wrote
    run: mkdir sums && awk -f sum.awk {file} | sort > sums/{name}.csv
    outputs: [sums/*]
  merge:
    from: [sum] # without shards, one shard gets all files
    run: awk -f sum.awk sums/*.csv | sort > totals.csv
    outputs: [totals.csv]
