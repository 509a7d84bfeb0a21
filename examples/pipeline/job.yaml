# Two jobs in sequence: the first lists the words of each line, and the second counts the lines in which each word occurs.
# corpgrid submit examples/pipeline/job.yaml
version: 1
jobs:
  words:
    name: words of each line
    module: ../word-count/word-count.wasm
    args: [count]
    shards:
      jsonl: ./lines.jsonl # one shard for each line
    quorum: 2
    retry: { pauseSeconds: 1, maxPauseSeconds: 30 }
  lines:
    name: lines of each word
    module: ../word-count/word-count.wasm
    args: [count] # each word occurs once in a line's table
    shards:
      outputsOf: words # one shard for each output of the job above, when it is done
    merge:
      args: [merge]
    quorum: 2
    deadlineSeconds: 3600
