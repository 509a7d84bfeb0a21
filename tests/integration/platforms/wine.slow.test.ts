import { spawnSync } from 'node:child_process';
import { closeSync, existsSync, mkdirSync, mkdtempSync, openSync, readFileSync, rmSync, writeFileSync } from 'node:fs';
import { tmpdir } from 'node:os';
import path from 'node:path';

import { afterAll, beforeAll, expect, it } from 'vitest';

import { ROOT } from '#runtime/programs/locations.js';
import { agentPackageContents, readCompiled } from '#runtime/release/package-files.ts';

/**
 * The Windows code of an agent package under Wine, in Node 20: Node 24 does not start under Debian's Wine 8. That Wine has Job Objects and
 * access lists, but no AppContainers, and it enforces no limit of a job.
 */

const home = process.env['CORPGRID_WINE'] ?? '';
const folder = mkdtempSync(path.join(tmpdir(), 'corpgrid-wine-'));
/** Without .NET and Internet Explorer, which Wine would offer to download. */
const env = {
  PATH: process.env['PATH'],
  HOME: home,
  WINEPREFIX: path.join(home, 'prefix'),
  WINEDEBUG: '-all',
  WINEDLLOVERRIDES: 'mscoree=;mshtml=',
  LANG: 'C.UTF-8',
};
const ARGUMENTS = ['', 'a b', 'C:\\a b\\', '\\"', '{"a":"\\"€"}'];
let results: Record<string, unknown>;

/** Node for Windows cannot write to a pipe of Linux. */
function wine(...args: string[]): void {
  const file = path.join(folder, 'output');
  const output = openSync(file, 'w+');
  const { status } = spawnSync('wine', args, { cwd: folder, env, stdio: [output, output, output], timeout: 120_000 });
  closeSync(output);
  expect(status, readFileSync(file, 'utf8')).toBe(0);
}

beforeAll(async () => {
  const files = new Map((await agentPackageContents((message) => expect.unreachable(message))).files);
  for (const name of ['agent', 'launcher'])
    files.set(`${name}.js`, await readCompiled(path.join(ROOT, `tests/support/platforms/wine-${name}-process.ts`)));
  for (const [name, bytes] of files) {
    mkdirSync(path.dirname(path.join(folder, name)), { recursive: true });
    writeFileSync(path.join(folder, name), bytes);
  }
  if (!existsSync(env.WINEPREFIX)) wine('winecfg', '-v', 'win10');
  wine(path.join(home, 'node.exe'), 'agent.js', 'results.json', JSON.stringify(ARGUMENTS));
  results = JSON.parse(readFileSync(path.join(folder, 'results.json'), 'utf8'));
}, 300_000);

afterAll(() => {
  // Ends the processes of this prefix only.
  spawnSync('wineserver', ['--kill'], { env });
  rmSync(folder, { recursive: true });
});

it('a container gets read or write entries in access lists, and loses them and its profile at its end', () => {
  expect(results['grants']).toEqual(['file 0:1200a9', 'readable 3:1200a9', 'writable 0:1201bf 11:1301bf', 'file', 'readable', 'writable']);
  expect(results['profiles']).toBe(0);
});

it('a program in a job has the launcher’s streams and exit code, its exact arguments and none of the agent’s variables', () => {
  expect(results['streams']).toMatchObject({ stderr: 'log\n', code: 7 });
  const [input, args, variables] = JSON.parse((results['streams'] as { stdout: string }).stdout);
  // Wine adds variables of its own to every process.
  const given = (variables as string[]).filter((name) => !/^WINE|^SystemDrive$/.test(name));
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
