import { spawnSync } from 'node:child_process';
import { existsSync, readFileSync, writeFileSync } from 'node:fs';
import { tmpdir } from 'node:os';
import path from 'node:path';

import { describe, expect, it } from 'vitest';

import type { PreparedAttempt } from '#agent/drivers/driver.ts';
import { createDrivers } from '#agent/driver-registry.ts';
import { hasFullSandbox, isOwnGrade, TEST_MACHINE } from '#tests/support/sandbox-grade.ts';
import { findSandbox } from '#agent/sandbox/find-sandbox.ts';
import { gpuAccess } from '#agent/sandbox/gpu-access.ts';
import type { RunnableKind } from '#contract/jobs/requirements.ts';
import { realHost } from '#runtime/host.ts';
import { buildModule, FOREVER } from '#tests/support/module-builder.ts';
import { childrenOf } from '#tests/support/process-list.ts';
import { exampleModule } from '#tests/support/run-module.ts';
import { hasSoftwareGpu, SOFTWARE_GPU } from '#tests/support/software-gpu.ts';
import { temporaryFolder } from '#tests/support/temporary-folder.ts';

/** The guarantees of `Driver`, checked for every registered driver in this machine's real sandbox. */

interface Programs {
  /** Whether this machine has the tools that the driver needs. `npm test` reports the missing ones. */
  readonly canRun: boolean;
  readonly request: Partial<PreparedAttempt>;
  /** Turns `INPUT` into `output`. */
  readonly working: string | Uint8Array;
  readonly output: string;
  readonly failing: string | Uint8Array;
  readonly endless: string | Uint8Array;
}

const INPUT = 'a b a b\n';
const hasBubblewrap = spawnSync('bwrap', ['--version']).status === 0;
const shader = (body: string): string => `
@group(0) @binding(0) var<storage, read> given: array<u32>;
@group(0) @binding(1) var<storage, read_write> made: array<u32>;
@compute @workgroup_size(1) fn main() { ${body} }`;
const UNREACHABLE = 0x00;

const PROGRAMS: Record<RunnableKind, Programs> = {
  wasm: {
    canRun: true,
    request: { args: ['count'] },
    working: exampleModule('word-count'),
    output: 'a\t2\nb\t2\n',
    failing: buildModule({ start: [UNREACHABLE] }),
    endless: buildModule({ start: FOREVER }),
  },
  process: {
    canRun: hasBubblewrap || isOwnGrade,
    request: {},
    working: '#!/bin/sh\nread -r line; echo "got $line"',
    output: `got ${INPUT}`,
    failing: '#!/bin/sh\necho half; exit 3',
    endless: '#!/bin/sh\nwhile :; do :; done',
  },
  kernel: {
    canRun: hasSoftwareGpu,
    request: { kernel: { workgroups: [1], outputBytes: 8, steps: 1 } },
    working: shader('made[0] = given[0]; made[1] = given[1];'),
    output: INPUT,
    failing: shader('nowhere = 1;'),
    endless: shader('loop { made[0] += 1u; if (made[1] == 1u) { break; } }'),
  },
};

const { sandbox } = await findSandbox(TEST_MACHINE);
const drivers = createDrivers({ host: realHost(), sandbox, gpus: gpuAccess(SOFTWARE_GPU), trialFolder: tmpdir() });

// A wrong path in a read list makes the self-test fail, which lowers the grade without any error.
it.runIf(hasBubblewrap && hasFullSandbox)('the drivers run in a sandbox of the grade "limited" on a machine that has bubblewrap', () => {
  expect(sandbox).toMatchObject({ grade: 'limited', takesPrograms: true });
});

for (const driver of drivers) {
  const programs = PROGRAMS[driver.kind];
  const limits = { memoryMiB: 256, timeoutSeconds: 120, outputMiB: 1 };

  async function requestFor(program: string | Uint8Array, more: Partial<PreparedAttempt> = {}): Promise<PreparedAttempt> {
    const folder = await temporaryFolder('driver');
    const paths = {
      modulePath: path.join(folder, 'module'),
      inputPath: path.join(folder, 'input'),
      outputPath: path.join(folder, 'output'),
    };
    writeFileSync(paths.modulePath, program);
    writeFileSync(paths.inputPath, INPUT);
    return { ...paths, args: [], limits, signal: new AbortController().signal, ...programs.request, ...more };
  }

  /** Runs an attempt that must fail and leave neither an output nor a process. */
  async function failureOf(request: PreparedAttempt): Promise<{ reason: string; machineFailed?: boolean | undefined }> {
    const before = childrenOf(process.pid);
    const result = await driver.run(request);
    expect(existsSync(request.outputPath)).toBe(false);
    expect(childrenOf(process.pid).filter((pid) => !before.includes(pid))).toEqual([]);
    return result.ok ? expect.unreachable('the attempt succeeded') : result;
  }

  describe.runIf(programs.canRun)(`the ${driver.kind} driver`, () => {
    it('is healthy on this machine', async () => {
      expect(await driver.fingerprint()).toMatchObject({ state: 'healthy' });
    });

    it.runIf(driver.kind !== 'kernel').each([1, 2_000])(
      'needs a file only for a large output when its input is in memory: %i words',
      async (count) => {
        const words = Array.from({ length: count }, (_, n) => String(1_000 + n));
        const isModule = driver.kind === 'wasm';
        // The module counts only words of letters.
        const letters = words.map((word) => word.replaceAll(/\d/g, (digit) => 'abcdefghij'[Number(digit)]));
        const expected = isModule ? `${letters.join('\t1\n')}\t1\n` : `${words.join('\n')}\n`;
        const command = { argv: ['seq', '1000', String(999 + count)], env: {}, layers: [], okExitCodes: [0], cores: 1, gpus: 0 };
        const more = isModule ? { input: Buffer.from(letters.join(' ')) } : { input: Buffer.alloc(0), process: command };
        const request = await requestFor(programs.working, { ...more, inputPath: 'missing' });
        const result = await driver.run(request);
        expect([result.ok && result.size, existsSync(request.outputPath)]).toEqual([expected.length, count > 1]);
        expect(String(count > 1 ? readFileSync(request.outputPath) : result.ok && result.bytes)).toBe(expected);
      },
    );

    it('writes the output and reports its size', async () => {
      const request = await requestFor(programs.working);
      expect(await driver.run(request)).toMatchObject({ ok: true, size: programs.output.length });
      expect(readFileSync(request.outputPath, 'utf8')).toBe(programs.output);
    });

    it('does not blame the machine for a program that fails', async () => {
      const { reason, machineFailed = false } = await failureOf(await requestFor(programs.failing));
      expect([reason === '', machineFailed]).toEqual([false, false]);
    });

    it('ends an attempt at its time limit and names the limit', async () => {
      const request = await requestFor(programs.endless, { limits: { ...limits, timeoutSeconds: 1 } });
      expect((await failureOf(request)).reason).toContain('limits.timeoutSeconds');
    });

    it('explains an exceeded time limit in fields', async () => {
      const facts: object[] = [];
      await failureOf(
        await requestFor(programs.endless, { limits: { ...limits, timeoutSeconds: 1 }, explain: (more) => facts.push(more) }),
      );
      expect(facts).toMatchObject([{ cause: 'limit', limit: { name: 'timeoutSeconds', value: 1 } }]);
    });

    it('ends a running attempt that is aborted', async () => {
      const abort = new AbortController();
      const request = await requestFor(programs.endless, { signal: abort.signal, started: () => abort.abort() });
      expect((await failureOf(request)).reason).toBe('stopped');
    });

    it('blames the machine, and does not reject, when the output cannot be created', async () => {
      const request = await requestFor(programs.working, { outputPath: '/nowhere/output' });
      expect(await failureOf(request)).toMatchObject({ machineFailed: true });
    });
  });
}
