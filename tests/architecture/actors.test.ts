import { globSync, readFileSync } from 'node:fs';
import path from 'node:path';

import { expect, it } from 'vitest';

import { ROOT } from '#runtime/programs/locations.js';

const read = (file: string): string => readFileSync(path.join(ROOT, file), 'utf8');

/** `const jobActor = defineActor(…)` gives JobActor. A definition without a name gives its file, which no table has. */
function actorsIn(file: string): string[] {
  const definitions = read(file).matchAll(/(?:const (\w+) = )?\bdefineActor[(<]/g);
  return Array.from(definitions, ([, name]) => name?.replace(/^./, (first) => first.toUpperCase()) ?? file);
}

it.each([
  ["The coordinator's actors", '{actors,coordinator,gateway}/**/*.ts'],
  ["The agent's actors", 'agent/**/*.ts'],
])('the table %j in ARCHITECTURE.md lists each actor of the source once', (heading, pattern) => {
  const sections = read('ARCHITECTURE.md').split('\n## ');
  const listed = sections.find((section) => section.startsWith(heading))?.match(/(?<=^\| )\w+Actor(?= \|)/gm);
  const defined = globSync(pattern, { cwd: ROOT, exclude: ['**/node_modules'] }).flatMap(actorsIn);
  expect(listed?.toSorted()).toEqual(defined.toSorted());
});
