import { mkdir, realpath, writeFile } from 'node:fs/promises';
import path from 'node:path';

import { expect, it } from 'vitest';

import { selectedXcode } from '#agent/sandbox/seatbelt/selected-xcode.ts';
import { temporaryFolder } from '#tests/support/temporary-folder.ts';

it.each([
  ['Xcode 27 beta.app/Contents/Developer', ['Xcode 27 beta.app']],
  ['CommandLineTools', []],
])('a command may read the application of the developer folder %s', async (developer, readable) => {
  const folder = await realpath(await temporaryFolder('xcode'));
  const program = path.join(folder, 'xcode-select');
  await mkdir(path.join(folder, developer), { recursive: true });
  await writeFile(program, `#!/bin/sh\necho '${folder}/${developer}'\n`, { mode: 0o755 });
  expect(await selectedXcode(program)).toEqual(readable.map((name) => path.join(folder, name)));
  expect(await selectedXcode(path.join(folder, 'missing'))).toEqual([]);
});
