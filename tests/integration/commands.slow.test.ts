import { execFileSync, spawn } from 'node:child_process';
import { once } from 'node:events';
import { existsSync } from 'node:fs';
import { mkdir, readdir, readFile } from 'node:fs/promises';
import path from 'node:path';

import { afterAll, beforeAll, describe, expect, it } from 'vitest';

import type { JobSummary } from '#contract/api/live.ts';
import type { LogPage } from '#contract/api/shard-reports.ts';
import { followJob } from '#sdk/client/follow-job.ts';
import { endWithoutLeak, untilPresent } from '#tests/faults/grid-under-test.ts';
import { readFiles } from '#tests/support/file-sets.ts';
import { type Grid, startGrid } from '#tests/support/grid.ts';
import { CORPGRID, type Ended } from '#tests/support/run-corpgrid.ts';
import { userFolder } from '#tests/support/user-folder.ts';

/** Everyday work as users type it, from the CLI through a real grid and the real sandbox to the downloaded files. */

let grid: Grid;
beforeAll(async () => {
  grid = await startGrid({ logLevel: 'info' });
  const agents = [await grid.startAgent('one'), await grid.startAgent('two')];
  await untilPresent(
    grid,
    agents.map(({ device }) => device),
  );
});
afterAll(() => endWithoutLeak(grid));

function stdoutOf({ code, stdout, stderr }: Ended): string {
  expect(code, stderr).toBe(0);
  return stdout;
}

async function logOf(job: string): Promise<string> {
  const { entries } = (await grid.client.get(`/api/jobs/${job}/logs?stream=stderr`)) as LogPage;
  return entries.map(({ base64 }) => atob(base64)).join('');
}

describe('real programs', () => {
  it('converts a folder of clips with ffmpeg', async () => {
    const { folder, corpgrid } = await userFolder(grid);
    await mkdir(path.join(folder, 'clips'));
    for (const name of ['first', 'take 2 (final)']) {
      execFileSync('/usr/bin/ffmpeg', ['-v', 'error', '-f', 'lavfi', '-i', 'testsrc=size=640x360', '-t', '0.3', `clips/${name}.mov`], {
        cwd: folder,
      });
    }
    const script = 'mkdir small && ffmpeg -i {file} -vf scale=320:-2 small/{stem}.mp4';
    stdoutOf(await corpgrid('run', '--each', 'clips/*.mov', '--output', 'small/*', '--', 'sh', '-c', script));
    const small = path.join(folder, 'results/small');
    expect(await readdir(small)).toEqual(['first.mp4', 'take 2 (final).mp4']);
    const probe = ['-v', 'error', '-show_entries', 'stream=width,height', '-of', 'csv=p=0', 'first.mp4'];
    expect(execFileSync('/usr/bin/ffprobe', probe, { cwd: small, encoding: 'utf8' })).toBe('320,180\n');
    stdoutOf(await corpgrid('verify', 'results', '--grid-key', grid.gridKey));
  });

  it('resizes pictures in place with ImageMagick, on two machines that must agree', async () => {
    const { folder, corpgrid } = await userFolder(grid, {
      'a.pgm': `P2 4 2 255 ${'9 '.repeat(8)}`,
      'b.pgm': `P2 8 4 255 ${'7 '.repeat(32)}`,
    });
    stdoutOf(await corpgrid('run', '--quorum', '2', '--each', '*.pgm', '--output', '{file}', '--', 'mogrify', '-resize', '50%', '{file}'));
    expect(await readFiles(path.join(folder, 'results'))).toEqual({
      'a.pgm': 'P5\n2 1\n255\n\t\t',
      'b.pgm': `P5\n4 2\n255\n${'\x07'.repeat(8)}`,
    });
  });

  it('builds a program with make and gcc from a .tar.gz, and delivers it executable', async () => {
    const { folder, corpgrid } = await userFolder(grid, {
      'src/Makefile': 'hello: hello.c\n\t$(CC) -DN=$(N) -o $@ $<\n',
      'src/hello.c': '#include <stdio.h>\nint main(void) { printf("%d\\n", N); }\n',
    });
    execFileSync('tar', ['-czf', 'src.tar.gz', '-C', 'src', '.'], { cwd: folder });
    stdoutOf(
      await corpgrid('run', '--workdir', 'src.tar.gz', '--grid', 'n=1,2', '--output', 'hello', '--', 'make', 'CC=/usr/bin/gcc', 'N={n}'),
    );
    expect(execFileSync(path.join(folder, 'results/shard-000001/hello'), { encoding: 'utf8' })).toBe('2\n');
  });

  it('sweeps a CSV with Python, a helper module, a shared input and multiprocessing, on the grid and locally', async () => {
    const { corpgrid } = await userFolder(grid, {
      'rows.csv': '\ufeffId;Rate\r\n007;3.10\r\n008;1e-7\r\n',
      'data/limit.txt': '4',
      'helper.py': 'def square(x): return x * x\n',
      'main.py': [
        'import sys, helper, multiprocessing',
        'if __name__ == "__main__":',
        '    with multiprocessing.Pool(2) as pool:',
        '        print(*sys.argv[1:], sum(pool.map(helper.square, range(int(open("data/limit.txt").read())))))',
      ].join('\n'),
    });
    const job = ['--csv', 'rows.csv', '--input', 'data', '--', 'python3', 'main.py', '{id}', '{rate}'];
    expect(stdoutOf(await corpgrid('run', ...job))).toBe('007 3.10 14\n008 1e-7 14\n');
    expect(stdoutOf(await corpgrid('run', '--local', ...job))).toBe('007 3.10 14\n');
  });
});

it('passes the declared outputs of one job to the next as files', async () => {
  const make = { run: 'echo {index} > part.txt', shards: { array: '4-5' }, outputs: ['part.txt'] };
  const double = { run: 'echo $(( $(cat part.txt) * 2 ))', shards: { outputsOf: 'make' } };
  const { folder, corpgrid } = await userFolder(grid, { 'jobs.yaml': JSON.stringify({ version: 1, jobs: { make, double } }) });
  stdoutOf(await corpgrid('submit', 'jobs.yaml'));
  stdoutOf(await corpgrid('results', 'double', '--out', 'out'));
  expect(await readFiles(path.join(folder, 'out'))).toEqual({ 'shard-000000': '8\n', 'shard-000001': '10\n' });
});

it.each([
  ['workdir', { workdir: '.' }],
  ['inputs', { inputs: ['helper.py'] }],
])('lets a script that is the module import a file of its %s', async (_field, files) => {
  const { folder, corpgrid } = await userFolder(grid, {
    'main.py': '#!/usr/bin/python3\nimport sys, helper\nprint(helper.RATE * int(sys.argv[1]))\n',
    'helper.py': 'RATE = 7\n',
    'job.yaml': JSON.stringify({
      version: 1,
      name: 'imports',
      kind: 'process',
      module: './main.py',
      args: ['{shard}'],
      shards: { count: 3 },
      ...files,
    }),
  });
  stdoutOf(await corpgrid('submit', 'job.yaml'));
  stdoutOf(await corpgrid('results', 'imports', '--out', 'out'));
  expect(Object.values(await readFiles(path.join(folder, 'out'))).toSorted()).toEqual(['0\n', '14\n', '7\n']);
});

it('accepts the exit codes that it is told to', async () => {
  const { corpgrid } = await userFolder(grid, { 'a.log': 'ERROR\n', 'b.log': 'fine\n' });
  expect(stdoutOf(await corpgrid('run', '--each', '*.log', '--ok-exit', '0,1', '--', 'grep', '-c', 'ERROR', '{file}'))).toBe('1\n0\n');
});

it.each([
  [/"out\/x" is a symbolic link/, ['--output', 'out/x'], 'mkdir out; ln -s /etc/passwd out/x'],
  [/"out\/x" is a FIFO/, ['--output', 'out/x'], 'mkdir out; mkfifo out/x'],
  [/memory limit of 64 MiB.*--memory/, ['--memory', '64M'], '/usr/bin/python3 -c "b = bytearray(400 << 20); import time; time.sleep(60)"'],
  [/1 s.*--time/, ['--time', '1s'], 'sleep 600'],
])('ends an attempt with a clear reason, and keeps its log: %s', async (reason, flags, script) => {
  const { folder, corpgrid } = await userFolder(grid);
  const ended = await corpgrid('run', '--name', 'bad', ...flags, '--', 'sh', '-c', `echo started; ${script}`);
  expect(ended).toMatchObject({ code: 1, stderr: expect.stringMatching(reason) });
  expect(existsSync(path.join(folder, 'results/out'))).toBe(false);
  // The second machine checks a failure, unless the shard has exceeded a limit.
  expect(stdoutOf(await corpgrid('logs', 'bad', '--stdout'))).toBe('started\n'.repeat(flags[0] === '--output' ? 2 : 1));
});

it('keeps the head and the tail of a long log', async () => {
  const { corpgrid } = await userFolder(grid);
  stdoutOf(await corpgrid('run', '--name', 'long', '--array', '1-2', '--', 'sh', '-c', 'seq 1000000 >&2'));
  expect(stdoutOf(await corpgrid('logs', 'long', '--stderr', '--shard', '1'))).toMatch(
    /^1\n2\n[\d\n]*\[… \d+ bytes omitted …\]\n[\d\n]*\n1000000\n$/,
  );
});

it('says that a command is not deterministic', async () => {
  const { corpgrid } = await userFolder(grid);
  const ended = await corpgrid('run', '--quorum', '2', '--', 'date', '+%N');
  expect(ended).toMatchObject({ code: 1, stderr: expect.stringMatching(/not deterministic.*--quorum 1/) });
});

it('shows the log and the progress of a running command, and cancels it on Ctrl-C', async () => {
  const { folder } = await userFolder(grid);
  const env = { ...process.env, CORPGRID_URL: grid.url, CORPGRID_KEY: grid.adminKey };
  const child = spawn(process.execPath, [CORPGRID, 'run', '--', 'sh', '-c', 'echo progress 1/4 >&2; sleep 600'], { cwd: folder, env });
  const closed = once(child, 'close');
  let stderr = '';
  child.stderr.on('data', (chunk: Buffer) => (stderr += chunk.toString()));
  try {
    await expect.poll(() => stderr).toContain('progress 1/4\n');
    expect(await grid.client.jobs(1)).toMatchObject([{ state: 'running' }]);
    expect((await grid.client.job(/^job ([\w-]+)/m.exec(stderr)?.[1] ?? '')).progress?.fraction).toBe(0.25);
  } finally {
    child.kill('SIGINT');
  }
  expect(await closed).toEqual([130, null]);
  expect(await grid.client.jobs(1)).toMatchObject([{ state: 'cancelled' }]);
});

describe('a command with checkpoints', () => {
  /** Only an attempt that starts from a checkpoint ends. */
  const SCRIPT =
    'state=$CORPGRID_CHECKPOINT_DIR/state; if test -e $state; then cat $state; exit; fi; trap "echo resumed > $state" USR1; echo waiting >&2; while :; do sleep 0.1; done';

  async function started(...flags: string[]) {
    const user = await userFolder(grid);
    const { id } = JSON.parse(
      stdoutOf(await user.corpgrid('run', '--no-wait', '--json', '--checkpoint-signal', 'SIGUSR1', ...flags, '--', 'sh', '-c', SCRIPT)),
    ) as JobSummary;
    await expect.poll(() => logOf(id)).toContain('waiting');
    const [{ device } = { device: null }] = await grid.client.shardReports(id, 0);
    return {
      device: device ?? '',
      async expectResumedElsewhere() {
        expect(await followJob(grid.client, id)).toMatchObject({ state: 'done' });
        stdoutOf(await user.corpgrid('results', id, '--out', 'out'));
        expect(await readFile(path.join(user.folder, 'out/shard-000000'), 'utf8')).toBe('resumed\n');
        expect((await grid.client.shardReports(id, 0))[0]?.device).not.toBe(device);
      },
    };
  }

  it('resumes on another machine after a drain', async () => {
    const job = await started('--checkpoint', '1h');
    stdoutOf(await grid.corpgrid('drain', job.device, '--grace', '5'));
    await job.expectResumedElsewhere();
    await grid.client.deviceAction(job.device, 'undrain');
  });

  it('resumes on another machine after its user has paused the agent', async () => {
    const job = await started('--checkpoint', '1h');
    const state = path.join(grid.folder, grid.agents.find(({ device }) => device === job.device)?.name ?? '');
    stdoutOf(await grid.corpgrid('agent', 'pause', '--state', state));
    await job.expectResumedElsewhere();
    stdoutOf(await grid.corpgrid('agent', 'resume', '--state', state));
  });

  it('resumes on another machine after a crash', async () => {
    const kept = (): number => grid.coordinator.output().split('checkpoint kept').length;
    const before = kept();
    const job = await started('--checkpoint', '1s');
    await expect.poll(kept).toBeGreaterThan(before);
    await grid.agents.find(({ device }) => device === job.device)?.kill();
    await job.expectResumedElsewhere();
  });
});
