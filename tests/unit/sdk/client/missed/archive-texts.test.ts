import { execFileSync } from 'node:child_process';

import { expect, it } from 'vitest';

import { archiveTexts } from '#sdk/client/missed/archive-texts.ts';
import { writeTree } from '#tests/support/environments.ts';
import { temporaryFolder } from '#tests/support/temporary-folder.ts';

const MEMBERS = ['A.class', 'app.properties', 'com/acme/Main.class', 'com/acme/io/Env.class', 'com/aws/Keys.class', 'lib/a.py'];

it.runIf(process.platform === 'linux').each([
  ['Main-Class: com.ac\r\n me.Main\r\n', ['app.properties', 'com/acme/Main.class', 'com/acme/io/Env.class']],
  ['Manifest-Version: 1.0\r\n', ['A.class', 'app.properties', 'lib/a.py']],
])('does not search the dependencies in a jar with the manifest %j', async (manifest, expected) => {
  const folder = await temporaryFolder('jar');
  writeTree(folder, { 'META-INF/MANIFEST.MF': manifest, ...Object.fromEntries(MEMBERS.map((name) => [name, 'text'])) });
  execFileSync('python3', ['-m', 'zipfile', '-c', 'a.jar', 'A.class', 'META-INF', 'app.properties', 'com', 'lib'], { cwd: folder });
  expect((await Array.fromAsync(archiveTexts(`${folder}/a.jar`), ([name]) => name)).sort()).toEqual(expected);
});
