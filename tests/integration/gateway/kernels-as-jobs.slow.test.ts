import { writeFile } from 'node:fs/promises';
import path from 'node:path';

import { expect, it } from 'vitest';

import { startTestGrid, untilPresent } from '#tests/faults/grid-under-test.ts';
import { hasSoftwareGpu, SOFTWARE_GPU } from '#tests/support/software-gpu.ts';

import { EXAMPLES } from './visitors.ts';

/** Of eight in a row. */
const TILES = [27, 34];

/** The same computation in units of 1/4096, with JavaScript's integers. */
function mandelbrot(x: number, y: number): number {
  const [x0, y0] = [-2 * 4096 - 819 + x * 24, -6144 + y * 24];
  let [a, b] = [0, 0];
  for (let n = 0; n < 96; n++) {
    const [aa, bb] = [Math.trunc((a * a) / 4096), Math.trunc((b * b) / 4096)];
    if (aa + bb > 4 * 4096) return n;
    b = Math.trunc((2 * a * b) / 4096) + y0;
    a = aa - bb + x0;
  }
  return 0;
}

it.runIf(hasSoftwareGpu)('GPU kernels run as jobs, and two machines agree on each tile of a picture', async () => {
  const grid = await startTestGrid();
  const devices = [];
  for (const name of ['ada', 'blaise']) devices.push((await grid.startAgent(name, { environment: SOFTWARE_GPU })).device);
  await untilPresent(grid, devices);
  const file = path.join(grid.folder, 'job.yaml');
  const shader = path.join(EXAMPLES, 'mandelbrot', 'mandelbrot.wgsl');
  const shards = `args: ['shard={tile}']\nshards: { grid: { tile: [${TILES.join(', ')}] } }`;
  await writeFile(
    file,
    `version: 1\nname: tiles\nkind: kernel\nmodule: ${shader}\nkernel: { workgroups: [48], outputBytes: 12288 }\n${shards}\n`,
  );
  const submitted = await grid.corpgrid('submit', file, '--json');
  const { id, state } = JSON.parse(submitted.stdout) as { id: string; state: string };
  expect([state, submitted.code]).toEqual(['done', 0]);
  for (const [index, tile] of TILES.entries()) {
    const bytes = await (await grid.client.output(id, index)).bytes();
    expect(bytes).toHaveLength(64 * 64 * 3);
    const reds = Array.from({ length: 64 * 64 }, (_, pixel) => bytes[pixel * 3]);
    const expected = reds.map((_, pixel) =>
      Math.min(255, 9 * mandelbrot((tile % 8) * 64 + (pixel % 64), Math.floor(tile / 8) * 64 + Math.floor(pixel / 64))),
    );
    expect(reds).toEqual(expected);
  }
});
