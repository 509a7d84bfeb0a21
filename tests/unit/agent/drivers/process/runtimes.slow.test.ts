import { execFileSync } from 'node:child_process';
import { writeFileSync } from 'node:fs';
import { availableParallelism } from 'node:os';
import path from 'node:path';

import { describe, expect, it } from 'vitest';

import type { Environment } from '#agent/drivers/driver.ts';
import { commandDriver, sandbox } from '#tests/support/command-driver.ts';
import { type Command, writeLayer } from '#tests/support/run-command.ts';

const prefix = process.env['CORPGRID_RUNTIMES'] ?? '';
const limits = { memoryMiB: 512, timeoutSeconds: 170 };

const JAVA = `public class Main { public static void main(String[] arguments) {
  byte[][] live = new byte[2000][];
  for (int n = 0; n < 20000; n++) live[n % live.length] = new byte[100000];
  System.out.println(Runtime.getRuntime().availableProcessors() + " " + java.util.TimeZone.getDefault().getID());
} }`;

const GO = `package main
import ("bytes"; "fmt"; "runtime"; "time")
func main() {
  live := make([][]byte, 330)
  for n := 0; n < 1500; n++ { live[n%len(live)] = bytes.Repeat([]byte{1}, 1<<20) }
  fmt.Println(runtime.GOMAXPROCS(0), time.Now().Format("MST"))
}`;

const PYTHON = `import multiprocessing, os, joblib, numpy, psutil, threadpoolctl
print(os.cpu_count(), multiprocessing.cpu_count(), joblib.cpu_count(), joblib.cpu_count(only_physical_cores=True),
      psutil.cpu_count(logical=False), threadpoolctl.threadpool_info()[0]["num_threads"], psutil.virtual_memory().total >> 20,
      sum(joblib.Parallel(n_jobs=-1)(joblib.delayed(abs)(-n) for n in range(5))))`;

const MPI_PYTHON = `from mpi4py import MPI
import numpy
sums = numpy.empty(500000)
MPI.COMM_WORLD.Allreduce(numpy.ones(500000), sums)
if MPI.COMM_WORLD.rank == 0: print(int(sums[-1]))`;

// With one core, a program that sees the whole machine would give the same answers.
describe.runIf(sandbox.takesPrograms && availableParallelism() > 1)('runtimes see what the job reserved', { timeout: 180_000 }, () => {
  const { folder, run } = commandDriver();
  const printed = async (command: Command): Promise<unknown[]> => {
    const { output, stderr, result } = await run({ limits, ...command });
    return [result.ok ? output : result.reason, stderr];
  };
  // Conda wrote the prefix's own path into its files, so it is mounted there too.
  const conda = (cores: number): NonNullable<Command['process']> => ({
    cores,
    environment: { folder: prefix, layout: 'prefix', variables: {} } as Environment,
    binds: [{ source: prefix, target: prefix }],
  });

  it('Java keeps 200 MB of live data within 512 MiB', async () => {
    const layers = [writeLayer(folder, { 'Main.java': JAVA })];
    expect(await printed({ run: ['java', 'Main.java'], process: { layers } })).toEqual([
      '1 UTC\n',
      expect.stringMatching(/^Picked up JAVA_TOOL_OPTIONS: .*\n$/),
    ]);
  });

  it('Java takes the heap that the job gives it', async () => {
    const flags = 'java -XX:+PrintFlagsFinal -version 2>/dev/null | awk \'$2 == "MaxHeapSize" { print $4 / 1048576 }\'';
    const sizes = [];
    for (const JAVA_TOOL_OPTIONS of ['-Dname=value', '-Xmx100m', '-Xms400m'])
      sizes.push((await printed({ run: flags, process: { env: { JAVA_TOOL_OPTIONS } } }))[0]);
    expect(sizes).toEqual(['320\n', '100\n', '400\n']);
  });

  it('Go keeps 330 MiB of live data within 512 MiB', async () => {
    const modulePath = path.join(folder, 'main');
    writeFileSync(`${modulePath}.go`, GO);
    execFileSync('go', ['build', '-o', modulePath, `${modulePath}.go`]);
    expect(await printed({ modulePath, process: {} })).toEqual(['1 UTC\n', '']);
  });

  it('R', async () => {
    const script = 'cat(parallel::detectCores(), getOption("mc.cores"), Sys.timezone())';
    expect(await printed({ run: ['Rscript', '-e', script] })).toEqual(['1 1 UTC', '']);
  });

  it('Node', async () => {
    const sizes = '[os.totalmem(), process.constrainedMemory()].map((bytes) => bytes >> 20)';
    const script = `[os.cpus().length, ${sizes}, v8.getHeapStatistics().heap_size_limit < 2 ** 29].join()`;
    expect(await printed({ run: ['node', '-p', script], process: conda(1) })).toEqual(['1,512,512,true\n', '']);
  });

  it.each([1, 2])('Python’s libraries on %i cores', async (cores) => {
    expect(await printed({ run: ['python', '-c', PYTHON], process: conda(cores) })).toEqual([`${`${cores} `.repeat(6)}512 10\n`, '']);
  });

  it.each([
    [[], 2, '2\n'],
    [['-n', '3'], 1, '3\n'],
  ])('Open MPI with the options %j on %i cores', async (options, cores, sum) => {
    const command = { run: ['mpirun', ...options, 'python', '-c', MPI_PYTHON], limits: { ...limits, memoryMiB: 2048 } };
    expect(await printed({ ...command, process: conda(cores) })).toEqual([sum, '']);
  });
});
