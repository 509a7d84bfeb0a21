import { globSync, readFileSync } from 'node:fs';
import { availableParallelism } from 'node:os';
import path from 'node:path';

import { defineConfig } from 'vitest/config';
import { BaseSequencer, type TestSpecification } from 'vitest/node';

import { simulationFlags } from './bin/launcher/node-flags.js';
import { secondsOf } from './scripts/testing/durations.ts';
import { filesRunAlone } from './scripts/testing/groups.ts';

// docs/internals/testing.md describes the suites; scripts/test.ts selects the tier. Timeouts only tell a hang from work, also on a much
// slower machine.
const common = {
  expect: { poll: { timeout: 30_000 } },
  // An S3 client without keys must never ask the machine's metadata service.
  // No test reads or writes the credentials in the real home directory.
  // Hints name the command in one way, however a test starts it.
  // Agents read the sensors of a machine that has mains power, and no battery, heat or user.
  // Engines' archives come only from a test's own mirror.
  env: {
    CORPGRID_ENGINE_MIRROR: 'data:,',
    AWS_EC2_METADATA_DISABLED: 'true',
    CORPGRID_CREDENTIALS: 'none',
    CORPGRID_COMMAND: 'corpgrid',
    CORPGRID_SYSTEM_ROOT: path.join(import.meta.dirname, 'tests/support/system-root'),
  },
};
// Files share their workers, which then import each module only once. A test must restore the globals that it changes.
const shared = { ...common, isolate: false };
// Tests of servers and grids often wait, so one more worker keeps the cores busy.
const waiting = { ...shared, maxWorkers: availableParallelism() + 1, sequence: { groupOrder: 1 } };
const computing = { ...shared, maxWorkers: availableParallelism(), execArgv: simulationFlags(), sequence: { groupOrder: 2 } };
const setUp = { setupFiles: ['tests/support/cpu-time.ts', 'tests/support/property-seed.ts', 'tests/support/signal-guard.ts'] };
const withGrids = { ...setUp, testTimeout: 600_000, hookTimeout: 600_000 };
const GRID_SUITES = 'tests/{integration,conformance,faults,e2e,architecture}';
const named = (glob: string): string[] => globSync(glob, { cwd: import.meta.dirname }).map((file) => file.replaceAll(path.sep, '/'));
// In a shared worker, a module's mock would reach later files, and would miss the modules that earlier files have imported.
const MOCKING = named('tests/**/*.test.ts').filter((file) =>
  readFileSync(path.join(import.meta.dirname, file), 'utf8').includes('vi.mock('),
);
const SLOW_GRIDS = named(`${GRID_SUITES}/**/*.slow.test.ts`);
const ALONE = filesRunAlone(SLOW_GRIDS);
const withoutMocking = (...globs: string[]): string[] => [...globs, ...MOCKING.map((file) => `!${file}`)];

/** Starts the longest files of each project first, so that no core idles at the end. Vitest knows no durations in a fresh clone. */
class LongestFirst extends BaseSequencer {
  override async sort(files: TestSpecification[]): Promise<TestSpecification[]> {
    const seconds = ({ moduleId }: TestSpecification): number => secondsOf(path.relative(import.meta.dirname, moduleId));
    return (await super.sort(files)).sort((a, b) => a.project.name.localeCompare(b.project.name) || seconds(b) - seconds(a));
  }
}

export default defineConfig({
  test: {
    reporters: ['default'],
    sequence: { sequencer: LongestFirst },
    projects: [
      {
        test: {
          ...computing,
          ...setUp,
          name: 'unit',
          // A project with its own `exclude` would ignore the --exclude flags of scripts/test.ts.
          include: withoutMocking('tests/unit/**/*.test.ts', 'tests/simulation/**/*.test.ts', '!tests/unit/ui/**'),
          testTimeout: 60_000,
          hookTimeout: 60_000,
        },
      },
      { test: { ...computing, ...setUp, name: 'ui', include: withoutMocking('tests/unit/ui/**/*.test.ts'), testTimeout: 60_000 } },
      {
        test: {
          ...waiting,
          ...setUp,
          name: 'contract',
          include: withoutMocking('tests/contract/**/*.test.ts'),
          testTimeout: 180_000,
          hookTimeout: 180_000,
        },
      },
      {
        test: {
          ...waiting,
          ...withGrids,
          name: 'integration',
          include: withoutMocking(`${GRID_SUITES}/**/*.test.ts`, '!**/*.slow.test.ts'),
        },
      },
      { test: { ...computing, ...withGrids, name: 'mocking', include: MOCKING, isolate: true } },
      // With more than two grids on two cores, links and leases time out.
      {
        test: {
          ...common,
          ...withGrids,
          name: 'paired',
          include: withoutMocking(...SLOW_GRIDS.filter((file) => !ALONE.includes(file))),
          maxWorkers: Math.min(2, availableParallelism()),
          sequence: { groupOrder: 3 },
        },
      },
      { test: { ...common, ...withGrids, name: 'serial', include: withoutMocking(...ALONE), fileParallelism: false } },
    ],
  },
});
