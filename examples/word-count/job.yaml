# Counts the words of all Markdown files below a folder, with one shard per 128 KiB and a merge step.
# For another folder: corpgrid submit examples/word-count/job.yaml --root ~/texts
version: 1
name: word count
module: ./word-count.wasm
args: [count]
shards:
  files:
    root: ../../node_modules # the documentation of CorpGrid's dependencies
    include: ['**/*.md', '**/.*/**/*.md'] # hidden folders too
    shardKiB: 128
merge:
  args: [merge]
limits:
  memoryMiB: 256
  timeoutSeconds: 120
quorum: 2
