import { globSync, readFileSync } from 'node:fs';
import path from 'node:path';

import { expect, it } from 'vitest';

const ROOT = path.join(import.meta.dirname, '../..');

/** A string that begins with a route, or has one after a variable. A permission such as `'GET /api/jobs'` does not match. */
const ROUTE = /['"`}]\/(?:api|v1)\//;

/** The files outside `sdk/client/api/` that may name a route, and the beginning of what they may name. */
const EXCEPTIONS: Readonly<Record<string, string>> = {
  // The uploads of objects, which report progress.
  'ui/src/worker/upload-object.ts': '/api/objects',
};

function rawCalls(file: string, source: string): string[] {
  const allowed = EXCEPTIONS[file];
  return source
    .split('\n')
    .map((line) => line.trim())
    .filter((line) => ROUTE.test(line) && !/^(?:\/[/*]|\*)/.test(line) && (allowed === undefined || !line.includes(allowed)))
    .map((line) => `${file}: ${line}`);
}

it('recognises a raw call, and ignores a permission and a comment', () => {
  expect(rawCalls('a.ts', "await client.get('/api/jobs');\nfetch(`${url}/v1/models`);")).toHaveLength(2);
  expect(rawCalls('a.ts', "may('GET /api/jobs');\n/** Reads `/api/jobs`. */")).toEqual([]);
});

it('the CLI, the SDK and the web UI call the API only through the typed routes in sdk/client/api', () => {
  const files = globSync('{bin,sdk,ui/src}/**/*.{ts,svelte}', { cwd: ROOT }).map((file) => file.replaceAll(path.sep, '/'));
  expect(files).toContain('ui/src/app/pages.ts');
  const callers = files.filter((file) => !file.startsWith('sdk/client/api/'));
  expect(callers.flatMap((file) => rawCalls(file, readFileSync(path.join(ROOT, file), 'utf8')))).toEqual([]);
});
