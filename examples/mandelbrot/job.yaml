# Renders the Mandelbrot set on the grid's GPUs, one tile per shard. The job's page in the web UI shows the tiles as they finish.
version: 1
name: mandelbrot
kind: kernel
module: ./mandelbrot.wgsl
args: ['shard={shard}'] # sets the shader's `override shard`
kernel: { workgroups: [48], outputBytes: 12288 } # 48 × 64 invocations of four bytes each: 64 × 64 pixels
shards: { count: 64 }
view: { kind: tiles, width: 512, height: 512, tile: 64 }
