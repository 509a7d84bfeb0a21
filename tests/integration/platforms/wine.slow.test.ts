import { readFileSync } from 'node:fs';
import path from 'node:path';

import { afterAll, beforeAll, expect, it, onTestFinished } from 'vitest';

import { ROOT } from '#runtime/programs/locations.js';
import { readCompiled } from '#runtime/release/package-files.ts';
import { startGrid } from '#tests/support/grid.ts';
import { Wine } from '#tests/support/platforms/wine.ts';

/** The Windows code of an agent package under Wine, which has Job Objects and access lists, but no AppContainers, and enforces no limit of a job. */

const ARGUMENTS = ['', 'a b', 'C:\\a b\\', '\\"', '{"a":"\\"€"}'];
const SCRIPTS = {
  'agent.js': 'wine-agent-process.ts',
  'launcher.js': 'wine-launcher-process.ts',
  'tests/support/platforms/wine-doubles.js': 'wine-doubles.ts',
};
let wine: Wine;
let results: Record<string, unknown>;

beforeAll(async () => {
  wine = new Wine();
  const scripts = new Map<string, Buffer>();
  for (const [name, file] of Object.entries(SCRIPTS))
    scripts.set(name, await readCompiled(path.join(ROOT, 'tests/support/platforms', file)));
  await wine.install(scripts);
  const ended = await wine.run([wine.node, 'agent.js', 'results.json', JSON.stringify(ARGUMENTS)], { cwd: wine.release });
  expect(ended.code, ended.stderr).toBe(0);
  results = JSON.parse(readFileSync(wine.pathOf(`${wine.release}\\results.json`), 'utf8'));
}, 300_000);

afterAll(() => wine.end());

it('a container gets read or write entries in access lists, and loses them and its profile at its end', () => {
  expect(results['grants']).toEqual(['file 0:1200a9', 'readable 3:1200a9', 'writable 0:1201bf 11:1301bf', 'file', 'readable', 'writable']);
  expect(results['profiles']).toBe(0);
});

it('a shared folder gets one entry for reading, with a capability of its own in the form of Windows', () => {
  const { capabilities, lists } = results['shared'] as { capabilities: string[]; lists: string[] };
  expect(lists).toEqual(['first 3:1200a9', 'second 3:1200a9']);
  expect(capabilities.map((sid) => capabilities.indexOf(sid))).toEqual([0, 0, 2]);
  // S-1-15-3-1024, and eight more numbers.
  expect(capabilities[0]).toMatch(/^010a00000000000f0300000000040000[0-9a-f]{64}$/);
});

it('the check of the service’s rights notices those of an administrator, and a folder that a user can read', () => {
  const detail = /has \d+ privileges instead of one; the service can change its program in .*; the access list of .* admits S-1-5-21-/;
  expect(results['serviceRights']).toMatchObject({ state: 'fail', detail: expect.stringMatching(detail) });
});

it('a program in a job has the launcher’s streams and exit code, its exact arguments and none of the agent’s variables', () => {
  expect(results['streams']).toMatchObject({ stderr: 'log\n', code: 7 });
  const [input, args, variables] = JSON.parse((results['streams'] as { stdout: string }).stdout);
  // Wine adds variables of its own to every process.
  const given = (variables as string[]).filter((name) => !/^WINE|^SystemDrive$|^PROCESSOR_ARCHITECTURE$/.test(name));
  expect([input, args, given]).toEqual(['input', ARGUMENTS, ['LOCALAPPDATA', 'NODE_OPTIONS', 'SystemRoot']]);
});

it('a program dies with its launcher', () => expect(results['kill']).toEqual([true, false]));

it('a command runs in its working directory with its input', () => {
  expect(results['command']).toMatchObject({ kind: 'exit', code: 5, printed: 'ok' });
  expect(results['input']).toMatchObject({ kind: 'exit', code: 0, printed: 'input' });
  expect(results['missing']).toMatchObject({ kind: 'exit', startError: 'ENOENT' });
});

it('a persistent worker has its two descriptors, and the files that it is given', () => {
  expect(results['worker']).toMatchObject({ kind: 'exit', code: 0, reply: 'one\ntwo' });
});

it('the self-test notices that a job without a container confines nothing, and that the job finds a detached process', () => {
  for (const probe of ['processProbe', 'treeProbe']) {
    expect(results[probe]).toEqual(
      expect.arrayContaining(['reads files that it was not given', 'signals the agent', 'reaches the network']),
    );
  }
  expect(results['treeProbe']).not.toContain('leaves processes behind');
});

it('a Windows without AppContainers has the grade weak', () => {
  expect(results['found']).toMatchObject({ grade: 'weak', reason: expect.stringContaining('CreateAppContainerProfile') });
});

it('idle time, power and the start time of a process are read', () => {
  expect(results['sensors']).toEqual({ idleMs: expect.any(Number), power: expect.stringMatching(/mains|battery/) });
  const [first, second, none] = results['start'] as unknown[];
  expect([first, second, none]).toEqual([expect.stringMatching(/^\d{18}$/), first, null]);
});

it('the table of processes has their load and marks an agent, and the link is not metered', () => {
  expect(results['load']).toEqual({ cores: expect.toSatisfy((cores: number) => cores > 0), hasParent: true, agents: [true] });
  expect(results['metered']).toBe(false);
});

it('an agent that watches for its user runs although Wine refuses the idle I/O class', async () => {
  const grid = await startGrid();
  onTestFinished(() => grid.end());
  const agent = await wine.startAgent(grid, 'desk', ['--slots', '1']);
  onTestFinished(() => agent.stop());
  expect(agent.output()).toContain('the agent uses the disk at normal priority');
}, 120_000);
