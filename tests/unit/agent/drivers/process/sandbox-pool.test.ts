import { describe, expect, it } from 'vitest';

import { realHost } from '#runtime/host.ts';
import { commandDriver, processesWith, uniqueSeconds } from '#tests/support/command-driver.ts';
import { hasFullSandbox } from '#tests/support/sandbox-grade.ts';
import { writeLayer } from '#tests/support/run-command.ts';
import { waitUntil } from '#tests/support/wait-until.ts';

/** The first command of a sandbox has the pid 2. */
const WARMTH = 'if [ $$ = 2 ]; then echo cold; else echo warm; fi';

describe.runIf(hasFullSandbox)('a warm sandbox', () => {
  const { folder, run, outputOf } = commandDriver();

  it('serves further attempts of its own job only', async () => {
    const outputs = [];
    for (const job of ['a', 'b', 'a', undefined, undefined]) outputs.push(await outputOf({ job, run: WARMTH }));
    expect(outputs.join('')).toBe('cold\ncold\nwarm\ncold\ncold\n');
  });

  it.runIf(process.platform === 'linux')('starts one process for each shard', async () => {
    const ids = [];
    for (let shard = 0; shard < 5; shard++) ids.push(Number(await outputOf({ job: 'counted', run: ['readlink', '/proc/self'] })));
    expect(ids).toEqual([2, 3, 4, 5, 6]);
  });

  it.runIf(process.platform === 'linux')('finds programs as execvp does, and stays warm after a failed start', async () => {
    const files = { 'denied/tool': 'echo denied', 'denied/only': '', 'bin/tool': 'echo "$0" "$@"', here: 'echo here', file: '' };
    const layer = writeLayer(folder, files);
    const entries = layer.entries.map((entry) => ({ ...entry, executable: ['bin/tool', 'here'].includes(entry.path) }));
    const command = { job: 'search', process: { layers: [{ ...layer, entries }], env: { PATH: '/missing:file:denied:bin:/bin:' } } };
    expect(await outputOf({ ...command, run: ['tool', '', '0', 'é'] })).toBe('bin/tool  0 é\n');
    expect(await outputOf({ ...command, run: ['here'] })).toBe('here\n');
    expect((await run({ ...command, run: ['only'] })).result).toMatchObject({ reason: expect.stringMatching(/not an executable file/) });
    expect((await run({ ...command, run: ['7'] })).result).toMatchObject({ reason: expect.stringMatching(/not found/) });
    expect(await outputOf({ ...command, run: WARMTH })).toBe('warm\n');
  });

  it.runIf(process.platform === 'linux')('starts a command with no signal blocked or ignored', async () => {
    expect(await outputOf({ run: ['grep', '-E', '^Sig(Blk|Ign)', '/proc/self/status'] })).toMatch(/^SigBlk:\s0+\nSigIgn:\s0+\n$/);
  });

  it('is used by one attempt at a time', async () => {
    await outputOf({ job: 'parallel', run: 'true' });
    const outputs = await Promise.all(['1', '2', '3'].map((input) => outputOf({ job: 'parallel', input, run: 'cat >>file; cat file' })));
    expect(outputs).toEqual(['1', '2', '3']);
  });

  it('gives each attempt clean folders, its own files and no earlier process', async () => {
    const shared = writeLayer(folder, { edited: 'e', removed: 'r', locked: 'l', swapped: 's', 'dir/kept': 'k', replaced: 'shared' });
    const withOwn = (files: Record<string, string>) => ({ layers: [shared, writeLayer(folder, files, { isOwn: true })] });
    const seconds = uniqueSeconds();
    const mess = `printf x >edited; touch -r locked edited; rm removed swapped; ln -s /etc/passwd swapped; mkdir -p new/deep; touch new/deep/x dir/x /tmp/x /dev/shm/x
      chmod 0 locked new/deep new dir /tmp .; setsid sleep ${seconds} & kill $!`;
    await outputOf({ job: 'clean', run: mess, input: 'first', process: withOwn({ 'in/1': '1', replaced: 'own' }) });
    const look = `${WARMTH}; find . /tmp /dev/shm -printf '%m %p\\n' | sort -k2; cat - edited removed locked swapped dir/kept replaced in/2`;
    const listing = [
      '755 .',
      '755 ./dir',
      '644 ./dir/kept',
      '644 ./edited',
      '755 ./in',
      '644 ./in/2',
      '644 ./locked',
      '644 ./removed',
      '644 ./replaced',
      '644 ./swapped',
    ];
    const expected = ['warm', ...listing, '1777 /dev/shm', '1777 /tmp', 'erlskshared2'].join('\n');
    expect(await outputOf({ job: 'clean', run: look, process: withOwn({ 'in/2': '2' }) })).toBe(expected);
    expect(processesWith(seconds)).toEqual([]);
  });

  it.each([
    ['folders that are too deep to reset', `perl -e 'for (1 .. 30) { mkdir "d" x 200; chdir "d" x 200 }'`],
    ['such folders beside its stdout', `cd /corpgrid/out; perl -e 'for (1 .. 30) { mkdir "d" x 200; chdir "d" x 200 }'`],
    ['the supervisor at a lower priority', `perl -e 'setpriority 0, 1, 19'`],
    ['the supervisor on one core', 'taskset -p 1 1'],
    [
      'a port that is still blocked',
      `perl -MIO::Socket -e '$s = IO::Socket::INET->new(Listen => 1, LocalAddr => "localhost:5000"); $c = IO::Socket::INET->new("localhost:5000"); close $s->accept'`,
    ],
  ])('is replaced when an attempt leaves %s', async (job, mess) => {
    const process = { layers: [writeLayer(folder, { 'data/file': 'x' })] };
    await outputOf({ job, run: mess, process });
    expect(await outputOf({ job, run: `${WARMTH}; ls; cat data/file`, process })).toBe('cold\ndata\nx');
  });

  it('is not suspended by the handle of an attempt that has ended', async () => {
    let pause = (): void => undefined;
    await run({ job: 'late', run: 'true', started: (running) => (pause = () => running.pause()) });
    expect(await outputOf({ job: 'late', run: WARMTH, started: () => pause() })).toBe('warm\n');
  });
});

describe.runIf(hasFullSandbox).each([
  ['a disk', '/var/tmp'],
  ['a tmpfs', '/dev/shm'],
])('a warm sandbox on %s', (_name, parent) => {
  const { folder, outputOf } = commandDriver({}, parent);

  it('shows no shard what an earlier one wrote to a mapped file', async () => {
    const process = { layers: [writeLayer(folder, { data: 'original' })] };
    const run = `${WARMTH}; /usr/bin/python3 -c 'import mmap; f = open("data", "r+b"); m = mmap.mmap(f.fileno(), 0); print(m[:].decode()); m[:] = b"altered!"'`;
    const outputs = [await outputOf({ run, process }), await outputOf({ run, process }), await outputOf({ run, process })];
    expect(outputs).toEqual(['cold\noriginal\n', 'warm\noriginal\n', 'warm\noriginal\n']);
  });

  if (parent === '/var/tmp')
    it('keeps the copies that no shard has changed', async () => {
      const command = { job: 'kept', run: 'stat -c %z data', process: { layers: [writeLayer(folder, { data: 'original' })] } };
      expect(await outputOf(command)).toBe(await outputOf(command));
    });
});

describe.runIf(hasFullSandbox)('an idle sandbox', () => {
  const real = realHost();
  // No other timer of the driver has this duration.
  const after = (ms: number, run: () => void) => real.scheduler.after(ms === 3000 ? 1 : ms, run);
  const hasty = commandDriver({ host: { ...real, scheduler: { ...real.scheduler, after } } });
  const plain = commandDriver();

  it('ends after a while', async () => {
    await hasty.outputOf({ job: 'idle', run: 'true' });
    await waitUntil('its folder is gone', () => hasty.sandboxes().length === 0);
  });

  it('ends when the driver is closed', async () => {
    await plain.outputOf({ job: 'idle', run: 'true' });
    expect(plain.sandboxes()).toHaveLength(1);
    await plain.driver.close();
    expect(plain.sandboxes()).toEqual([]);
  });
});
