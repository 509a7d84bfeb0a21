import { tmpdir } from 'node:os';

/**
 * Where tests keep databases and stored objects. `npm test` provides a folder in memory if it can, because flushing and deleting the
 * thousand files of a PostgreSQL cluster takes seconds on a disk. `npm run test:full` runs the same tests on the disk.
 */
export const SCRATCH = process.env['TEST_SCRATCH'] ?? tmpdir();
