import { availableParallelism } from 'node:os';
import path from 'node:path';

import { defineConfig } from 'vitest/config';

// docs/internals/testing.md describes the suites; scripts/test.ts selects the tier. Timeouts only tell a hang from work, also on a much
// slower machine.
const common = {
  expect: { poll: { timeout: 30_000 } },
  // An S3 client without keys must never ask the machine's metadata service.
  // No test reads or writes the credentials in the real home directory.
  // Hints name the command in one way, however a test starts it.
  // Agents read the sensors of a machine that has mains power, and no battery, heat or user.
  env: {
    AWS_EC2_METADATA_DISABLED: 'true',
    CORPGRID_CREDENTIALS: 'none',
    CORPGRID_COMMAND: 'corpgrid',
    CORPGRID_SYSTEM_ROOT: path.join(import.meta.dirname, 'tests/support/system-root'),
  },
};
// Vitest's default leaves one core unused, which is half of a two-core machine.
const parallel = { ...common, maxWorkers: availableParallelism() };
const setUp = { setupFiles: ['tests/support/property-seed.ts', 'tests/support/signal-guard.ts'] };
const withGrids = { ...setUp, testTimeout: 600_000, hookTimeout: 600_000 };
const GRID_SUITES = 'tests/{integration,conformance,faults,e2e,architecture}';

export default defineConfig({
  test: {
    reporters: ['default'],
    projects: [
      {
        test: {
          ...parallel,
          ...setUp,
          name: 'unit',
          // A project with its own `exclude` would ignore the --exclude flags of scripts/test.ts.
          include: ['tests/unit/**/*.test.ts', 'tests/simulation/**/*.test.ts', '!tests/unit/ui/**'],
          isolate: false,
          testTimeout: 60_000,
          hookTimeout: 60_000,
        },
      },
      { test: { ...parallel, ...setUp, name: 'ui', include: ['tests/unit/ui/**/*.test.ts'], testTimeout: 60_000 } },
      {
        test: {
          ...parallel,
          ...setUp,
          name: 'contract',
          include: ['tests/contract/**/*.test.ts'],
          testTimeout: 180_000,
          hookTimeout: 180_000,
        },
      },
      { test: { ...parallel, ...withGrids, name: 'integration', include: [`${GRID_SUITES}/**/*.test.ts`, '!**/*.slow.test.ts'] } },
      // These measure or inject faults under load, and their links and leases time out when another grid takes the cores.
      { test: { ...common, ...withGrids, name: 'serial', include: [`${GRID_SUITES}/**/*.slow.test.ts`], fileParallelism: false } },
    ],
  },
});
