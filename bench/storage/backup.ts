import { execFile } from 'node:child_process';
import { randomBytes, randomUUID } from 'node:crypto';
import path from 'node:path';
import { promisify } from 'node:util';

import { sha256Hex } from '#runtime/identity/digest.ts';
import { startGrid } from '#tests/support/grid.ts';
import { CORPGRID } from '#tests/support/run-corpgrid.ts';

import { type Benchmark, rounded } from '../benchmark.ts';

const FILE_BYTES = 20_000_000;

export const backup: Benchmark = {
  about: 'a backup of 10 GB with nothing new, beside the first',
  async run({ quick, note }) {
    const files = quick ? 50 : 500;
    const grid = await startGrid();
    async function secondsOfBackup(newBytes: number): Promise<number> {
      const start = performance.now();
      const args = ['db', 'backup', path.join(grid.folder, 'backups'), '--data', path.join(grid.folder, 'data'), '--json'];
      const { stdout } = await promisify(execFile)(process.execPath, [CORPGRID, ...args]);
      if ((JSON.parse(stdout) as { copiedBytes: number }).copiedBytes !== newBytes) throw new Error(`unexpected backup: ${stdout}`);
      return rounded((performance.now() - start) / 1_000);
    }
    try {
      note(`storing ${files} inputs of 20 MB`);
      const body = randomBytes(FILE_BYTES);
      const headers = { authorization: `Bearer ${grid.adminKey}`, 'content-type': 'application/octet-stream' };
      const inputs = [];
      for (let n = 0; n < files; n++) {
        body.writeUInt32BE(n);
        const response = await fetch(`${grid.url}/api/objects/${sha256Hex(body)}?size=${FILE_BYTES}`, { method: 'PUT', headers, body });
        inputs.push(await response.json());
      }
      await grid.client.post('/api/jobs', { id: randomUUID(), spec: { version: 1, name: 'stored', run: ['cat'], shards: { inputs } } });
      const first = await secondsOfBackup(files * FILE_BYTES);
      const unchanged = await secondsOfBackup(0);
      return {
        figures: { stored_gb: (files * FILE_BYTES) / 1e9, first_s: first, unchanged_s: unchanged },
        ratios: { unchanged_to_first: rounded(unchanged / first) },
        // The start of the command takes as long with less data.
        targets: { unchanged_to_first: { atMost: quick ? 0.6 : 0.1 } },
        absent: {},
      };
    } finally {
      await grid.end();
    }
  },
};
