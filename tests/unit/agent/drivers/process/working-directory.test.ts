import { chmodSync, readdirSync, readFileSync, statSync, truncateSync, writeFileSync } from 'node:fs';
import path from 'node:path';

import { describe, expect, it } from 'vitest';

import type { Layer } from '#agent/drivers/driver.ts';
import { commandDriver, sandbox } from '#tests/support/command-driver.ts';
import { writeLayer } from '#tests/support/run-command.ts';

describe.runIf(sandbox.takesPrograms)('the working directory of a command', () => {
  const { folder, run, outputOf, reasonOf } = commandDriver();
  const inodeOf = (layer: Layer, name: string): number => statSync(path.join(layer.folder, name)).ino;

  it('is the union of its layers, in which later ones win', async () => {
    const layers = [
      writeLayer(folder, { 'a/one': '1', 'a/two': 'old', 'b/hidden': 'x', c: 'file', empty: null, 'run it': '#!/bin/sh\necho ran' }),
      writeLayer(folder, { 'a/two': '2', b: 'file', 'c/größe': '3', link: '-> a/one' }, { readOnly: true }),
      writeLayer(folder, { 'a/own': '4' }, { isOwn: true }),
    ];
    const script = `find . -mindepth 1 -printf '%y %P\\n' | sort; cat a/one a/two c/größe a/own link; './run it'; find . ! -type l -printf '%T+\\n' -mindepth 1 | sort -u`;
    const listing = 'd a\nd c\nd empty\nf a/one\nf a/own\nf a/two\nf b\nf c/größe\nf run it\nl link\n';
    expect(await outputOf({ run: script, process: { layers } })).toBe(`${listing}12341ran\n2020-01-01+00:00:00.0000000000\n`);
  });

  it('lets the program change copies and create files beside read-only ones, and leaves the layers as they were', async () => {
    const layers = [
      writeLayer(folder, { code: 'a' }),
      writeLayer(folder, { 'data/big': 'b' }, { readOnly: true }),
      writeLayer(folder, { own: 'c' }, { isOwn: true }),
    ];
    const script = 'echo x >>code; echo x >>own; echo x >data/new; chmod 666 data/big; echo x >>data/big; cat code own data/*';
    expect(await outputOf({ run: script, process: { layers } })).toBe('ax\ncx\nbx\n');
    expect(layers.map(({ folder, entries }) => readFileSync(path.join(folder, entries[0]?.path ?? ''), 'utf8'))).toEqual(['a', 'b', 'c']);
  });

  it('has read-only files and large own files without a copy', async () => {
    const shared = writeLayer(folder, { model: 'm' }, { readOnly: true });
    const small = writeLayer(folder, { clip: '' }, { isOwn: true });
    const size = 3 * 2 ** 30;
    truncateSync(path.join(small.folder, 'clip'), size);
    const own = { ...small, entries: small.entries.map((entry) => ({ ...entry, size })) };
    const outputPath = path.join(folder, 'collected');
    const collect = async (workdir: string): Promise<null> => {
      writeFileSync(outputPath, readdirSync(workdir).join(), { flag: 'wx' });
      return null;
    };
    const { stdout } = await run({
      run: 'stat -c "%F %i" model clip; touch made',
      outputPath,
      process: { layers: [shared, own], collect },
    });
    expect(stdout).toBe(`regular file ${inodeOf(shared, 'model')}\nregular file ${inodeOf(own, 'clip')}\n`);
    // The empty mount point of `clip` would look like a changed input.
    expect(readFileSync(outputPath, 'utf8')).toBe('made,model');
  });

  it('has more read-only files than can be mounted one by one', async () => {
    const many = Object.fromEntries(Array.from({ length: 260 }, (_, n) => [`in/${n}`, `${n}\n`]));
    const process = { layers: [writeLayer(folder, many, { readOnly: true })] };
    expect(await outputOf({ run: 'cat in/* | sort -u | wc -l; find in -type l | wc -l; rm -f in/*; true', process })).toBe('260\n4\n');
    expect(await outputOf({ run: 'cat in/* | sort -u | wc -l', process })).toBe('260\n');
  });

  it('has layers that were written with a strict umask', async () => {
    const umask = process.umask(0o077);
    const layers = [{}, { readOnly: true }, { isOwn: true }].map((flags, n) => writeLayer(folder, { [`${n}/file`]: `${n}` }, flags));
    for (const layer of layers) chmodSync(layer.folder, 0o700);
    try {
      expect(await outputOf({ run: 'cat */file -; id -un', input: 'in', process: { layers } })).toBe('012injob\n');
    } finally {
      process.umask(umask);
    }
  });

  it('fails the attempt, not the machine, when `collect` refuses or cannot read the files', async () => {
    expect(await reasonOf({ run: 'true', process: { collect: async () => 'no file matches' } })).toBe('no file matches');
    const collect = async (workdir: string): Promise<string> => readFileSync(path.join(workdir, 'loop'), 'utf8');
    expect(await reasonOf({ run: 'ln -s loop loop', process: { collect } })).toContain('the outputs cannot be read: ELOOP');
  });
});
