# Four long walks that resume after a machine is lost: the grid saves a checkpoint every 2 seconds.
version: 1
name: long walk
module: ./long-walk.wasm
args: ['300', '20000000', '{shard}']
shards:
  count: 4
checkpoint:
  everySeconds: 2
quorum: 1
