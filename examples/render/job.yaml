# A path-traced picture: 100 tiles of 64 x 64 pixels, then one PNG. More samples give less noise and take longer.
version: 1
name: render
module: ./render.wasm
args: [--width, 640, --height, 640, --tile, 64, --samples, 64, --shard, '{shard}']
shards:
  count: 100 # tiles: ceil(width / tile) * ceil(height / tile)
merge:
  args: [merge, --width, 640, --height, 640, --tile, 64]
limits:
  memoryMiB: 64
  timeoutSeconds: 120
quorum: 2
view: { kind: tiles, width: 640, height: 640, tile: 64 } # the web UI shows the tiles as they finish
