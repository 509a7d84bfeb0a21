import { chmodSync, readFileSync } from 'node:fs';
import path from 'node:path';

import { describe, expect, it } from 'vitest';

import { anySandbox, commandDriver } from '#tests/support/command-driver.ts';
import { writeLayer } from '#tests/support/run-command.ts';
import { hasFullSandbox } from '#tests/support/sandbox-grade.ts';

describe.runIf(anySandbox.takesPrograms)('the working directory of a command', () => {
  const { folder, outputOf, reasonOf } = commandDriver({ sandbox: anySandbox });

  it('is the union of its layers, in which later ones win', async () => {
    const layers = [
      writeLayer(folder, { 'a/one': '1', 'a/two': 'old', 'b/hidden': 'x', c: 'file', empty: null, 'run it': '#!/bin/sh\necho ran' }),
      writeLayer(folder, { 'a/two': '2', b: 'file', 'c/größe': '3', link: '-> a/one' }),
      writeLayer(folder, { 'a/own': '4' }, { isOwn: true }),
    ];
    const script = `find . -mindepth 1 -printf '%y %P\\n' | sort; cat a/one a/two c/größe a/own link; './run it'; find . ! -type l -printf '%T+\\n' -mindepth 1 | sort -u`;
    const listing = 'd a\nd c\nd empty\nf a/one\nf a/own\nf a/two\nf b\nf c/größe\nf run it\nl link\n';
    expect(await outputOf({ run: script, process: { layers } })).toBe(`${listing}12341ran\n2020-01-01+00:00:00.0000000000\n`);
  });

  it.runIf(hasFullSandbox)('has layers that were written with a strict umask', async () => {
    const umask = process.umask(0o077);
    const layers = [{}, {}, { isOwn: true }].map((flags, n) => writeLayer(folder, { [`${n}/file`]: `${n}` }, flags));
    for (const layer of layers) chmodSync(layer.folder, 0o700);
    try {
      expect(await outputOf({ run: 'cat */file -; id -un', input: 'in', process: { layers } })).toBe('012injob\n');
    } finally {
      process.umask(umask);
    }
  });

  it('fails the attempt, not the machine, when `collect` refuses or cannot read the files', async () => {
    expect(await reasonOf({ run: 'true', process: { collect: async () => 'no file matches' } })).toBe('no file matches');
    const collect = async ({ workdir }: { workdir: string }): Promise<string> => readFileSync(path.join(workdir, 'loop'), 'utf8');
    expect(await reasonOf({ run: 'ln -s loop loop', process: { collect } })).toContain('the outputs cannot be read: ELOOP');
  });
});
