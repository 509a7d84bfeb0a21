import { readdirSync, readFileSync, statSync, truncateSync, writeFileSync } from 'node:fs';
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
    const output = await outputOf({ run: 'stat -c "%F %i" model clip', process: { layers: [shared, own] } });
    expect(output).toBe(`regular file ${inodeOf(shared, 'model')}\nregular file ${inodeOf(own, 'clip')}\n`);
  });

  it('hands the files that the program made to `collect`, without the inputs that were not copied', async () => {
    const many = Object.fromEntries(Array.from({ length: 260 }, (_, n) => [`in/${n}`, `${n}\n`]));
    const layers = [writeLayer(folder, many, { readOnly: true })];
    for (const shard of ['first', 'second']) {
      const outputPath = path.join(folder, shard);
      const collect = async (workdir: string): Promise<null> => {
        writeFileSync(
          outputPath,
          `${readdirSync(path.join(workdir, 'in')).join()} ${readFileSync(path.join(workdir, 'in', shard), 'utf8')}`,
          { flag: 'wx' },
        );
        return null;
      };
      const command = {
        job: 'collects',
        run: `echo log; n=$(cat in/* | wc -l); echo $n >in/${shard}`,
        outputPath,
        process: { layers, collect },
      };
      expect(await run(command)).toMatchObject({ result: { ok: true }, stdout: 'log\n' });
      expect(readFileSync(outputPath, 'utf8')).toBe(`${shard} 260\n`);
    }
  });

  it('fails the attempt, not the machine, when `collect` refuses or cannot read the files', async () => {
    expect(await reasonOf({ run: 'true', process: { collect: async () => 'no file matches' } })).toBe('no file matches');
    const collect = async (workdir: string): Promise<string> => readFileSync(path.join(workdir, 'loop'), 'utf8');
    expect(await reasonOf({ run: 'ln -s loop loop', process: { collect } })).toContain('the outputs cannot be read: ELOOP');
  });
});
