import { randomUUID } from 'node:crypto';
import { readFileSync } from 'node:fs';
import path from 'node:path';

import { describe, expect, it } from 'vitest';

import { preparedProcessOf } from '#agent/attempt/prepare-process.ts';
import type { Layer, PreparedProcess } from '#agent/drivers/driver.ts';
import { GENERATED_ETC } from '#agent/sandbox/process-tree.ts';
import { outerInputsVariable } from '#contract/data/outer-inputs.ts';
import { type Capture, CAPTURE_INDEX, CAPTURED_ROOT, captureVariable, STAND_INS } from '#contract/environments/capture.ts';
import { Limits } from '#contract/jobs/spec/limits.ts';
import { commandDriver, sandbox } from '#tests/support/command-driver.ts';
import { writeLayer } from '#tests/support/run-command.ts';
import { hasFullSandbox } from '#tests/support/sandbox-grade.ts';
import { shellRoot } from '#tests/support/shell-root.ts';

const HOME = '/home/ana';
const PROJECT = `${HOME}/code/p`;
const INDEX = { [CAPTURE_INDEX]: JSON.stringify({ complete: [], importable: [], absent: [], links: [] }) };

const envOf = (view: Partial<Capture> = {}) =>
  captureVariable({ scope: 'user', workdir: PROJECT, home: HOME, user: 'ana', stackBytes: 2 ** 24, ...view });

describe.runIf(hasFullSandbox)('a command that starts as its user’s does', () => {
  const { folder, run, outputOf, sandboxes } = commandDriver();
  const project = writeLayer(folder, { own: 'project\n' });
  const large = writeLayer(folder, Object.fromEntries(Array.from({ length: 300 }, (_, n) => [`many/${n}`, ''])));

  /** The output of two shards of one job, which must be equal, and come from one sandbox. */
  async function twice(script: string, process: Partial<PreparedProcess>): Promise<string | null> {
    const command = { job: randomUUID(), run: script, process: { layers: [project], ...process } };
    const first = await outputOf(command);
    const before = sandboxes();
    expect(await outputOf(command)).toBe(first);
    expect(before).toEqual(expect.arrayContaining(sandboxes()));
    return first;
  }

  it.each([
    [PROJECT, HOME, `${PROJECT} ${HOME}`],
    [HOME, HOME, `${HOME} ${HOME}`],
    ['/tmp/x/a:b, c', '/tmp/x/home', '/tmp/x/a:b, c /tmp/x/home'],
    ['/var/www/p', '/Users/ana', '/var/www/p /Users/ana'],
    ['/usr/lib/glibc-hwcaps', '/etc', '/work /tmp'],
    ['/var/lib', '/x/../corpgrid/in', '/work /tmp'],
    ['/tmp', '/', '/work /tmp'],
  ])('has its paths, or else the usual ones: %s, %s', async (workdir, home, expected) => {
    const script = 'test ! -e ~/.left && : >~/.left && echo "$(cd /work; pwd -P)" ~ana $(cat own) $(id -un) $(ulimit -s)';
    expect(await twice(`test $HOME = ~ana && ${script}`, { env: envOf({ workdir, home }) })).toBe(`${expected} project ana 16384\n`);
  });

  it.each([
    ['copies', [project]],
    ['an overlay', [project, large]],
  ])('leaves nothing to the next shard, and cannot move its folders, with %s', async (_, layers) => {
    const look = 'find /home -path $PWD -prune -o -printf "%p %m "; cat own';
    const change = 'mkdir ../d; : >../d/f; : >/home/f; echo x >own; mv ~/code ~/moved || mv ~ /home/moved || chmod 700 .. ~';
    expect(await twice(`${look}; ${change}`, { env: envOf(), layers })).toBe(`/home 755 ${HOME} 755 ${HOME}/code 755 project\n`);
  });

  it('has its own folder /work if its project is below it', async () => {
    const env = { ...envOf({ workdir: '/work/p' }), PYTHONPATH: '/work/src:/work/p/lib:/work/team' };
    const layers = [writeLayer(folder, { 'src/a.py': '' })];
    expect(await twice('echo $(pwd -P; ls /work) $PYTHONPATH', { env, layers })).toBe('/work/p p /work/p/src:/work/p/lib:/work/team\n');
  });

  it('counts its home folder as scratch space', async () => {
    const { result } = await run({
      job: randomUUID(),
      run: 'head -c 900000 /dev/zero | tee ~/a >../b',
      limits: { scratchMiB: 1 },
      process: { env: envOf() },
    });
    expect(result).toMatchObject({ ok: false, reason: expect.stringContaining('scratch') });
  });

  const input = { ...writeLayer(folder, { 'data/x': 'outer\n' }), isInput: true };
  const inputs = outerInputsVariable([
    [0, 'data', '../data'],
    [0, 'data/x', '../../y'],
  ]);

  it('has its outer inputs beside the project', async () => {
    expect(await twice('cat ../data/x ~/y', { env: { ...envOf(), ...inputs }, layers: [input] })).toBe('outer\nouter\n');
  });

  const standIns = writeLayer(folder, { ...INDEX, [`${STAND_INS}${PROJECT}/a`]: '', [`${STAND_INS}${PROJECT}/venv`]: null });

  it('sees stand-ins only if it is watched, and its own file in place of one', async () => {
    const list = (layers: Layer[], record?: () => void) =>
      outputOf({ job: 'stand-ins', run: 'echo $(ls -A) $(cat a)', process: { env: envOf(), layers: [standIns, ...layers], record } });
    expect(await list([writeLayer(folder, { a: 'mine' }, { isOwn: true })], () => undefined)).toBe('a venv mine\n');
    expect(await list([], () => undefined)).toBe('a venv\n');
    await outputOf({ job: 'stand-ins', run: 'echo changed >a', process: { env: envOf(), layers: [standIns], record() {} } });
    expect(await list([], () => undefined)).toBe('a venv\n');
    expect(await list([])).toBe('\n');
  });

  /** The paths in the result, or the reason of the failure. */
  async function resultOf(script: string, outputs?: string[], variables: object = {}): Promise<string> {
    const target = path.join(folder, randomUUID());
    const order = {
      env: { ...envOf(), ...inputs, ...variables },
      argv: ['sh', '-c', script],
      changes: true,
      outputs,
      okExitCodes: [0],
      cores: 1,
      gpus: 0,
    } as const;
    const place = { outputPath: target, attachmentPath: target, limits: Limits.parse({}) };
    const process = { ...preparedProcessOf(order, [standIns, project, input], place), record() {} };
    const { result } = await run({ job: 'results', process, ...(outputs && { outputPath: target }), attachmentPath: `${target}.more` });
    return result.ok ? (readFileSync(target, 'utf8').match(/(?<="(path|target)":")[^"]+/g) ?? []).join(' ') : result.reason;
  }

  it.each([
    ['ln -s $PWD/own l; ln -s /work/own m', 'l own m own'],
    ['echo >a; cd; mkdir .config go pip-cache; : >.config/a >go/b >pip-cache/c >/tmp/.d', 'a'],
    [
      'echo >~/result.txt',
      expect.stringContaining(`wrote ${HOME}/result.txt outside the working directory: write below it, or add --capture`),
    ],
    ['mkdir ../out; : >../out/x.csv', expect.stringContaining(`--output '${HOME}/code/out/*.csv'`)],
    ['mkdir -p ../out/l2_cache; : >../out/l2_cache/x.csv', expect.stringContaining('out/l2_cache/x.csv outside')],
  ])('returns its files, or fails: %s', async (script, expected) => {
    expect(await resultOf(script)).toEqual(expected);
  });

  it('may leave other files behind if it gets those that it names', async () => {
    expect(await resultOf('echo | tee ~/b >a.csv', ['*.csv'])).toBe('a.csv');
    expect(await resultOf('echo >../a.csv', ['*.csv'])).toContain('outside the working directory');
  });

  it('does not fail for scratch files and logs if it gets no file that it names', async () => {
    expect(await resultOf('echo 1 >/tmp/a; cat /tmp/a; echo 2 >/tmp/run.log', ['*.csv'])).toBe('');
    expect(await resultOf('umask 077; echo 1 >/tmp/a', ['*.csv'])).toContain('/tmp/a outside the working directory');
    expect(await resultOf('echo 1 >/tmp/a', ['*.csv'])).toContain('/tmp/a outside the working directory');
  });

  describe('in an image', () => {
    const etc = Object.fromEntries(GENERATED_ETC.map((name) => [`/etc/${name}`, '']));
    const files = { '/home/other/a': 'a\n', '/root/.rc': 'b\n', '/root/link': '-> ../app/c', '/app/c': 'c\n', '/link': '-> tmp' };
    const image = path.join(shellRoot(folder, 'image', { ...etc, ...files }).folder, 'image');
    const environment = { folder: image, layout: 'root', variables: {} } as PreparedProcess['environment'];
    const script = ': >x && : >~/.x && read a </home/other/a && read b </root/.rc && read c </root/link && echo $(pwd -P) ~ $a$b$c';

    it.each([
      [PROJECT, HOME, `${PROJECT} ${HOME}`],
      ['/root/p', '/root', '/root/p /tmp'],
      ['/app', HOME, `/work ${HOME}`],
      ['/link/p', '/link', '/work /tmp'],
    ])('has its paths where they hide none of the image’s files: %s, %s', async (workdir, home, expected) => {
      expect(await twice(script, { environment, env: envOf({ workdir, home }) })).toBe(`${expected} abc\n`);
    });

    it('has captured files among those of the image, and in their place', async () => {
      const env = envOf({ hasOuterFiles: true, workdir: '/root/p', home: '/root' });
      const layers = [writeLayer(folder, { [`${CAPTURED_ROOT}/root/.rc`]: 'B\n' })];
      expect(await outputOf({ run: script, process: { environment, env, layers } })).toBe('/root/p /root aBc\n');
    });
  });

  describe.each([true, false])('and has captured files, with overlays: %s', (hasOverlays) => {
    const driver = commandDriver(hasOverlays ? {} : { sandbox: { ...sandbox, overlays: undefined } });
    const bundleOf = (files: Record<string, string>): Layer =>
      writeLayer(folder, { ...INDEX, ...Object.fromEntries(Object.entries(files).map(([name, text]) => [CAPTURED_ROOT + name, text])) });
    const env = { ...envOf({ hasOuterFiles: true }), ...inputs };

    it('finds them beside the machine’s software and its other mounts', async () => {
      const layers = [project, input, bundleOf({ [`${HOME}/.rc`]: 'home\n', '/data/f': 'data\n', '/var/www/f': 'var\n' })];
      const sharedFolders = [{ name: 'set', path: project.folder }];
      const script = 'echo $(cat /work/own ~/.rc /data/f /var/www/f /data/set/own ../data/x ~/y) $(id -un) $PWD; : >~/.rc';
      expect(await driver.outputOf({ run: script, process: { env, layers, sharedFolders } })).toBe(
        `project home data var project outer outer ana ${PROJECT}\n`,
      );
    });

    it('cannot replace the system’s files or redirect a mount point', async () => {
      const links = Object.fromEntries(['/home', '/var', '/tmp', '/corpgrid', '/lib'].map((name) => [name, '-> usr']));
      const layers = [project, input, bundleOf({ ...links, '/usr/bin/cat': '#!', '/etc/passwd': '' })];
      expect(await driver.outputOf({ run: 'cat own ~/y; id -un', process: { env, layers } })).toBe('project\nouter\nana\n');
    });
  });
});
