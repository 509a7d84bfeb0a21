import { execFile } from 'node:child_process';
import { readFileSync } from 'node:fs';
import path from 'node:path';
import { promisify } from 'node:util';

import { afterAll, beforeAll, describe, expect, it } from 'vitest';
import { parse } from 'yaml';

import { ROOT } from '#runtime/programs/locations.js';
import { endWithoutLeak } from '#tests/faults/grid-under-test.ts';
import { type Grid, startGrid } from '#tests/support/grid.ts';
import { userFolder } from '#tests/support/user-folder.ts';

import { toolsNamed, works } from '../../scripts/testing/find-tools.ts';

/** Runs the examples of the API references, and compares the monitoring files with a real coordinator. */

const PYTHON = process.env['CORPGRID_SOCKETIO_PYTHON'] ?? 'python3';
const missing = new Set(
  toolsNamed(['curl', 'jq', 'python-socketio'])
    .filter((tool) => !works(tool))
    .map(({ name }) => name),
);
const read = (file: string): string => readFileSync(path.join(ROOT, file), 'utf8');

let grid: Grid;
beforeAll(async () => {
  grid = await startGrid();
  await grid.startAgent('desk', { slots: 2 });
});
afterAll(() => endWithoutLeak(grid));

async function run(command: string, args: string[], key = grid.adminKey): Promise<{ stdout: string; folder: string }> {
  const { folder } = await userFolder(grid);
  const env = { PATH: process.env['PATH'], CORPGRID_URL: grid.url, CORPGRID_KEY: key };
  const { stdout } = await promisify(execFile)(command, args, { cwd: folder, env, timeout: 100_000 });
  return { stdout, folder };
}

it.skipIf(missing.has('curl') || missing.has('jq'))(
  'the walk-through of docs/reference/http-api.md submits a job and fetches its results',
  async () => {
    const script = Array.from(read('docs/reference/http-api.md').matchAll(/```sh\n(.*?)```/gs), ([, block]) => block).join('');
    const { stdout, folder } = await run('bash', ['-euo', 'pipefail', '-c', script]);
    expect(stdout).toBe('words\ndone\n3\n');
    expect(JSON.parse(readFileSync(path.join(folder, 'receipts.json'), 'utf8'))).toHaveLength(1);
  },
);

it('the program in docs/reference/socketio.md submits a job and prints its output', async () => {
  const program = /```js\n(.*?)```/s.exec(read('docs/reference/socketio.md'))?.[1] ?? '';
  const env = { CORPGRID_URL: grid.url, CORPGRID_KEY: grid.adminKey };
  const { stdout } = await promisify(execFile)(process.execPath, ['--input-type=module', '--eval', program], { cwd: ROOT, env });
  expect(stdout).toBe('hello\n');
});

describe.skipIf(missing.has('python-socketio'))('the Python example', () => {
  const example = [path.join(ROOT, 'examples/socketio/submit.py')];

  it('submits a job over socket.io and prints its outputs', async () => {
    expect((await run(PYTHON, example)).stdout).toBe('1\n4\n9\n16\n');
  });

  it('prints how to authenticate if it has no key', async () => {
    await expect(run(PYTHON, example, '')).rejects.toMatchObject({ code: 1, stderr: expect.stringContaining('auth: { key') });
  });
});

describe('the dashboard and the alert rules', () => {
  const { panels } = JSON.parse(read('deploy/grafana-dashboard.json')) as { panels: { targets: { expr: string }[] }[] };
  const { groups } = parse(read('deploy/prometheus-alerts.yaml')) as { groups: { rules: { expr: string }[] }[] };
  const charted = panels.flatMap(({ targets }) => targets.map(({ expr }) => expr));
  const alerted = groups.flatMap(({ rules }) => rules.map(({ expr }) => expr));
  let metrics: string;
  beforeAll(async () => {
    metrics = await (await grid.client.open('/metrics')).text();
  });

  it('the dashboard shows exactly the metrics that exist', () => {
    const exposed = Array.from(metrics.matchAll(/^# TYPE (\w+)/gm), ([, name]) => name);
    expect(new Set(charted.join(' ').match(/corpgrid_\w+/g))).toEqual(new Set(exposed));
  });

  it.each([...charted, ...alerted])('%s names existing metrics, labels and values', (query) => {
    expect(query).toContain('corpgrid');
    // Prometheus adds the label `job`.
    const grouped = Array.from(query.matchAll(/by \((?!job\))(\w+)\)/g), ([, label]) => `${label}="`);
    for (const [, name, selector = ''] of query.matchAll(/(corpgrid_\w+)(?:\{(.*?)\})?/g)) {
      expect(metrics).toContain(`# TYPE ${name} ${query.includes('rate(') ? 'counter' : 'gauge'}\n`);
      const samples = metrics.split('\n').filter((line) => line.startsWith(`${name}{`));
      const matched = Array.from(selector.matchAll(/\b(?!job=)(\w+)!?=("\w+")/g), ([, label, value]) => `${label}=${value}`);
      for (const label of [...grouped, ...matched]) expect(samples.join('\n'), name).toContain(label);
    }
  });
});
