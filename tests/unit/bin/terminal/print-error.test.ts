import { mkdir, writeFile } from 'node:fs/promises';
import path from 'node:path';

import { expect, it, vi } from 'vitest';

import { exitCodeOf, printError } from '#bin/terminal/print.ts';
import { temporaryFolder } from '#tests/support/temporary-folder.ts';

it('a file in place of a data folder is reported without a stack trace', async () => {
  const file = path.join(await temporaryFolder('print'), 'file');
  await writeFile(file, '');
  const error: unknown = await mkdir(file, { recursive: true }).catch((thrown: unknown) => thrown);
  const written = vi.spyOn(process.stderr, 'write').mockReturnValue(true);
  printError(error);
  const output = written.mock.calls.map(([text]) => String(text)).join('');
  written.mockRestore();
  expect(output).toBe(`corpgrid: EEXIST: file already exists, mkdir '${file}'\n  fix: choose another path, or make this one accessible\n`);
  expect(exitCodeOf(error)).toBe(2);
});
