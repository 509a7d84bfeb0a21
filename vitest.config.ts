import { defineConfig } from 'vitest/config';

// Four projects, from quick to slow. Unit and contract files share a process; what starts processes gets one of its own.
// The limits tell a hang from work, on machines many times slower than ours. What has to be quick is a benchmark's business.
const patient = { expect: { poll: { timeout: 30_000 } } };

export default defineConfig({
  test: {
    reporters: ['default'],
    projects: [
      {
        test: {
          ...patient,
          name: 'unit',
          include: ['tests/unit/**/*.test.ts', 'tests/simulation/**/*.test.ts'],
          exclude: ['tests/unit/ui/**'],
          isolate: false,
          testTimeout: 60_000,
          hookTimeout: 60_000,
        },
      },
      { test: { ...patient, name: 'ui', include: ['tests/unit/ui/**/*.test.ts'], testTimeout: 60_000 } },
      { test: { ...patient, name: 'contract', include: ['tests/contract/**/*.test.ts'], testTimeout: 180_000, hookTimeout: 180_000 } },
      {
        test: {
          ...patient,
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
          fileParallelism: false,
        },
      },
    ],
  },
});
