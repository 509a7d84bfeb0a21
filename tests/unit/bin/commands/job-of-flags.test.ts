import { describe, expect, it } from 'vitest';

import { jobOfFlags, namingFlags, withFieldsOfFlags } from '#sdk/client/run-flags/job-of-flags.ts';
import type { RunOptions } from '#bin/commands/jobs/run/run-options.ts';
import { parseMiB, parseSeconds } from '#sdk/client/run-flags/units.ts';
import { GridError } from '#runtime/errors.ts';

describe('the flags of `corpgrid run`', () => {
  it('write only what was given, and name the job after the program', () => {
    expect(jobOfFlags(['./bin/train.sh', '007'], { gpus: '0' }).written).toEqual({
      version: 1,
      name: 'train.sh',
      run: ['./bin/train.sh', '007'],
    });
  });

  it('write the hosts, models, folders and secrets that a job asks for', () => {
    const flags = { allowHost: ['a.test,B.test:80'], gridModels: true, mount: ['sets'], secret: ['A', 'B'] };
    const { written, job } = jobOfFlags(['true'], flags);
    expect(written).toMatchObject({ network: { allow: ['a.test', 'B.test:80'], grid: true }, mounts: ['sets'], secrets: ['A', 'B'] });
    expect(job.network?.allow).toEqual(['a.test:443', 'b.test:80']);
    expect(() => jobOfFlags(['true'], { allowHost: ['https://a.test'] })).toThrow(expect.objectContaining({ path: '--allow-host' }));
  });

  it('name operating systems by their common names or by Node’s', () => {
    const systems = (...os: string[]) => jobOfFlags(['true'], { os }).job.constraints?.os;
    expect([systems('windows'), systems('macos,win32', 'darwin'), systems('any')]).toEqual([
      ['win32'],
      ['darwin', 'win32'],
      ['linux', 'darwin', 'win32'],
    ]);
    expect(() => systems('win')).toThrow(expect.objectContaining({ path: '--os', fix: 'give linux, windows, macos or any' }));
  });

  it('each set their field of a job file', () => {
    const options: RunOptions = {
      name: 'all',
      grid: ['rate=0.10,1e-7', 'mode=a=b'],
      workdir: false,
      input: ['data'],
      output: ['out/*'],
      env: ['A=b=c', 'EMPTY='],
      okExit: '0, 1',
      cpus: '0.5',
      gpus: '2',
      memory: '1.5G',
      time: '1h30m',
      processes: '64',
      scratch: '10G',
      maxOutput: '512M',
      maxParallel: '3',
      retries: '2',
      failFast: true,
      checkpoint: '5m',
      checkpointSignal: 'usr1',
      quorum: '2',
      priority: '-5',
    };
    expect(jobOfFlags(['true'], options).written).toEqual({
      version: 1,
      name: 'all',
      run: ['true'],
      shards: { grid: { rate: ['0.10', '1e-7'], mode: ['a=b'] } },
      workdir: false,
      inputs: ['data'],
      outputs: ['out/*'],
      env: { A: 'b=c', EMPTY: '' },
      okExitCodes: [0, 1],
      resources: { cores: 0.5, gpu: { count: 2 } },
      limits: { memoryMiB: 1536, timeoutSeconds: 5400, processes: 64, scratchMiB: 10_240, outputMiB: 512 },
      maxParallel: 3,
      maxFailures: 3,
      onFailure: 'stop',
      checkpoint: { everySeconds: 300, signal: 'SIGUSR1' },
      quorum: 2,
      priority: -5,
    });
  });

  it.each<[string, RunOptions, string]>([
    ['--stdin', { lines: '-', stdin: true }, 'already has the list of lines'],
    ['--grid', { grid: ['a=1', 'a=2'] }, 'a is given twice'],
    ['--grid', { grid: ['a=1,'] }, 'a has an empty value'],
    ['--grid', { grid: ['1a=1'] }, 'is not a parameter name'],
    ['--grid', { grid: ['shard=1'] }, '{shard} is reserved'],
    ['--array', { array: '1..9' }, 'is not an index or a range'],
    ['--env', { env: ['HOME'] }, 'is not of the form NAME=VALUE'],
    ['--env', { env: ['CORPGRID_SHARD=1'] }, 'are reserved'],
    ['--output', { output: ['/etc/*'] }, 'expected a path inside the working directory'],
    ['--input', { input: Array.from({ length: 64 }, String) }, 'expected at most 63 paths'],
    ['--ok-exit', { okExit: '0,256' }, 'is not a whole number from 0 to 255'],
    ['--memory', { memory: '2048' }, 'is not a size with a unit'],
    ['--max-output', { maxOutput: '1025G' }, 'is out of range'],
    ['--time', { time: '10' }, 'is not a duration with a unit'],
    ['--time', { time: '1h30' }, 'is not a duration with a unit'],
    ['--time', { time: '15d' }, 'is out of range'],
    ['--cpus', { cpus: '0' }, 'is not a number of cores'],
    ['--priority', { priority: '101' }, 'from -100 to 100'],
    ['--checkpoint-signal', { checkpointSignal: 'KILL' }, 'cannot ask for a checkpoint'],
    ['--name', { name: '' }, 'must have at least 1 character'],
  ])('are named in errors: %s of %j', (flag, options, message) => {
    expect(() => jobOfFlags(['true'], options)).toThrow(
      expect.objectContaining({ path: flag, message: expect.stringContaining(message) as string }),
    );
  });

  it('are named in errors of the packer and of the grid too', () => {
    const at = (path: string): unknown => namingFlags(new GridError('NOT_FOUND', 'gone', { path }));
    expect(['inputs[2]', 'resources.gpu.count', 'runner', '--url'].map(at)).toMatchObject(
      ['--input', '--gpus', 'runner', '--url'].map((path) => ({ code: 'NOT_FOUND', path })),
    );
  });

  it.each([
    ["echo 'a' | wc", "to use a shell, write: -- sh -c 'echo '\\''a'\\'' | wc'"],
    ['MODE=fast', 'set it with --env NAME=VALUE before the --'],
  ])('say how to run the shell text %s', (word, fix) => {
    expect(() => jobOfFlags([word], {})).toThrow(expect.objectContaining({ fix }));
  });
});

it('sizes are binary and rounded up to MiB, and durations to seconds', () => {
  expect(['512M', '2g', '2GB', '1.5GiB', '1T', '100k'].map((text) => parseMiB(text, '-', 2 ** 20))).toEqual([
    512,
    2048,
    2048,
    1536,
    2 ** 20,
    1,
  ]);
  expect(['90s', '10m', '10min', '1.1h', '1d', '0.5s'].map((text) => parseSeconds(text, '-', 1))).toEqual([90, 600, 600, 3960, 86_400, 1]);
});

it('names the field of each flag that a reason recommends, for programs that have no flags', () => {
  expect(withFieldsOfFlags('add it with --conda')).toBe('add it with --conda (in the SDK, --conda is `environment.conda`)');
  expect(withFieldsOfFlags('raise it with --memory or limits.memoryMiB')).toBe('raise it with --memory or limits.memoryMiB');
});

it('a size or a type of GPU implies one GPU, and a bad one names its flag', () => {
  const { written } = jobOfFlags(['x'], { gpuMemory: '24G', gpuType: 'A100' });
  expect(written).toMatchObject({ resources: { gpu: { minMemoryMiB: 24_576, type: 'A100' } } });
  expect(() => jobOfFlags(['x'], { gpuMemory: '24' })).toThrow(expect.objectContaining({ path: '--gpu-memory' }));
  expect(() => jobOfFlags(['x'], { gpuType: 'A100|H100' })).toThrow(expect.objectContaining({ path: '--gpu-type' }));
  expect(() => jobOfFlags(['x'], { gpus: '0', gpuType: 'A100' })).toThrow('at least one GPU');
});
