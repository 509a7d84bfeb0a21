import { spawnSync } from 'node:child_process';
import path from 'node:path';

import { describe, expect, it } from 'vitest';

const ROOT = path.join(import.meta.dirname, '../..');
/** Three that need a server, and one that needs nothing. */
const FILES = ['presence-redis.test', 'node-presence.test', 'objects-garage.test', 'guarantees.test'];

function testWithoutTools(required: string) {
  const env = {
    ...process.env,
    PATH: path.join(ROOT, 'nowhere'),
    CORPGRID_VULKAN: '',
    CORPGRID_GARAGE: 'garage',
    CORPGRID_REQUIRE: required,
  };
  return spawnSync(process.execPath, [path.join(ROOT, 'scripts/test.ts'), ...FILES], { env, encoding: 'utf8' });
}

describe('npm test on a machine without servers', () => {
  it('skips the tests that it reports as skipped, instead of running them and failing', () => {
    const { status, stdout } = testWithoutTools('');
    expect(stdout).toContain('test files: 3, for lack of redis-server, garage\n');
    expect(stdout, 'a tool of files that were not selected').not.toContain('vulkan');
    expect(stdout).toMatch(/\n[1-9]\d* passed, 0 failed, 3 skipped\n$/);
    expect(status).toBe(0);
  });

  it('fails where one of them is required', () => {
    expect(testWithoutTools('radosgw')).toMatchObject({ status: 1, stdout: expect.stringContaining('FAILED: radosgw is required') });
  });
});
