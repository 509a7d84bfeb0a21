// Renders one tile of a picture of the Mandelbrot set, as 8-bit RGB rows.
//
// It uses fixed-point numbers in units of 1/4096, because integer results are the same on every GPU and floating-point results are not.

override shard: u32;

@group(0) @binding(1) var<storage, read_write> bytes: array<u32>;

const ONE = 4096;
const TILE = 64u;
const TILES = 8u; // per row
const MAX_STEPS = 96u;
// The picture covers a square of 3 by 3 in the complex plane, with its top left corner at (-2.2, -1.5).
const PIXEL = 3 * ONE / 512;
const LEFT = -2 * ONE - ONE / 5;
const TOP = -3 * ONE / 2;

fn steps(x0: i32, y0: i32) -> u32 {
  var x = 0;
  var y = 0;
  for (var n = 0u; n < MAX_STEPS; n++) {
    let xx = x * x / ONE;
    let yy = y * y / ONE;
    if (xx + yy > 4 * ONE) { return n; }
    y = 2 * x * y / ONE + y0;
    x = xx - yy + x0;
  }
  return 0u;
}

/** One colour channel of a pixel. */
fn byte(at: u32) -> u32 {
  let pixel = at / 3u;
  let x = shard % TILES * TILE + pixel % TILE;
  let y = shard / TILES * TILE + pixel / TILE;
  let n = steps(LEFT + i32(x) * PIXEL, TOP + i32(y) * PIXEL);
  let light = vec3<u32>(n * 9u, n * 5u, select(24u, 48u + n * 3u, n > 0u));
  return min(light[at % 3u], 255u);
}

// Each invocation writes four bytes.
@compute @workgroup_size(64)
fn main(@builtin(global_invocation_id) id: vec3<u32>) {
  let at = id.x * 4u;
  bytes[id.x] = byte(at) | (byte(at + 1u) << 8u) | (byte(at + 2u) << 16u) | (byte(at + 3u) << 24u);
}
