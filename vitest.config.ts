import { availableParallelism } from 'node:os';

import { defineConfig } from 'vitest/config';

// docs/testing.md describes the suites; scripts/test.ts selects the tier. Timeouts only tell a hang from work, also on a much slower machine.
const common = {
  expect: { poll: { timeout: 30_000 } },
  // An S3 client without keys must never ask the machine's metadata service.
  // No test reads or writes the credentials in the real home directory.
  env: { AWS_EC2_METADATA_DISABLED: 'true', CORPGRID_CREDENTIALS: 'none' },
};
// Vitest's default leaves one core unused, which is half of a two-core machine.
const parallel = { ...common, maxWorkers: availableParallelism() };
const setUp = { setupFiles: ['tests/support/property-seed.ts', 'tests/support/signal-guard.ts'] };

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
      {
        test: {
          ...common,
          ...setUp,
          name: 'integration',
          include: [
            'tests/integration/**/*.test.ts',
            'tests/conformance/**/*.test.ts',
            'tests/faults/**/*.test.ts',
            'tests/e2e/**/*.test.ts',
            'tests/architecture/**/*.test.ts',
          ],
          testTimeout: 600_000,
          hookTimeout: 600_000,
          // These start real grids, whose links and leases time out when another grid takes the cores.
          fileParallelism: false,
        },
      },
    ],
  },
});
