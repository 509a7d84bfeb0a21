import { spawnSync } from 'node:child_process';
import { globSync, readdirSync } from 'node:fs';
import path from 'node:path';

import { describe, expect, it } from 'vitest';

const ROOT = path.resolve(import.meta.dirname, '../..');
const all = globSync('tests/**/*.test.ts', { cwd: ROOT }).sort();
const quick = all.filter((file) => !file.endsWith('.slow.test.ts'));

/** The files that Vitest selects with these flags. */
function selected(...flags: string[]): string[] {
  const args = [path.join(ROOT, 'node_modules/vitest/vitest.mjs'), 'list', '--filesOnly', '--json', ...flags];
  const listed = JSON.parse(spawnSync(process.execPath, args, { cwd: ROOT, encoding: 'utf8' }).stdout) as { file: string }[];
  return listed.map(({ file }) => path.relative(ROOT, file)).sort();
}

describe('the test tiers', () => {
  it('run every test file exactly once in the full tier', () => {
    expect(selected()).toEqual(all);
  });

  it('leave out exactly the slow files in the quick tier, in every project', () => {
    expect(selected('--exclude=tests/**/*.slow.test.ts')).toEqual(quick);
  });

  it('keep a test of every suite, every integration area and every source module in the quick tier', () => {
    const foldersIn = (parent: string): string[] =>
      readdirSync(path.join(ROOT, parent), { withFileTypes: true }).flatMap((entry) =>
        entry.isDirectory() ? [path.join(parent, entry.name, '/')] : [],
      );
    const has = (files: readonly string[], folder: string): boolean => files.some((file) => file.startsWith(folder));
    const areas = ['tests', 'tests/integration', 'tests/unit'].flatMap(foldersIn).filter((folder) => has(all, folder));
    expect(areas.filter((folder) => !has(quick, folder))).toEqual([]);
  });
});
