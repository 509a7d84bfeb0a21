import { cpSync, mkdirSync, readdirSync, readFileSync, renameSync, symlinkSync, writeFileSync } from 'node:fs';
import path from 'node:path';

import { afterAll, beforeAll, describe, expect, it } from 'vitest';

import { converterInputs } from '#bin/conversion/converter-inputs.ts';
import { CACHE_FOLDER } from '#runtime/programs/locations.js';
import { endWithoutLeak, untilPresent } from '#tests/faults/grid-under-test.ts';
import { type Grid, startGrid } from '#tests/support/grid.ts';
import { type HubDouble, startHubDouble } from '#tests/support/hub-double.ts';
import { hubFolder, hubModel, SMOL } from '#tests/support/hub-models.ts';
import { writeJson } from '#tests/support/safetensors/model-folder.ts';

const MINILM = 'sentence-transformers/all-MiniLM-L6-v2';

describe('llama.cpp’s converter and quantizer', () => {
  let grid: Grid;
  let hub: HubDouble;
  let copies = 0;

  beforeAll(async () => {
    hub = await startHubDouble();
    grid = await startGrid({ environment: { HF_ENDPOINT: hub.url } });
    await untilPresent(grid, [(await grid.startAgent('one', { slots: 0 })).device]);
  });
  afterAll(async () => {
    await hub.close();
    await endWithoutLeak(grid);
  });

  /** A copy of the embedder's folder, with some fields of its JSON files changed. */
  async function embedderWith(changes: Record<string, object>): Promise<string> {
    const folder = path.join(grid.folder, `copy-${++copies}`);
    cpSync(await hubFolder(MINILM), folder, { recursive: true });
    for (const [name, fields] of Object.entries(changes))
      writeJson(folder, name, { ...JSON.parse(readFileSync(path.join(folder, name), 'utf8')), ...fields });
    return folder;
  }

  function publish(folder: string): string {
    const entries = readdirSync(folder, { recursive: true, withFileTypes: true }).filter((entry) => entry.isFile());
    const files = entries.map(({ parentPath, name }) => path.join(parentPath, name));
    hub.repositories.set(`o/m${copies}`, {
      files: Object.fromEntries(files.map((file) => [path.relative(folder, file), readFileSync(file)])),
    });
    hub.requests.length = 0;
    return `hf:o/m${copies}`;
  }

  async function pull(...args: string[]) {
    const ended = await grid.corpgrid('models', 'pull', ...args, '--json');
    expect(ended).toMatchObject({ code: 0 });
    return JSON.parse(ended.stdout);
  }

  it('make the same file of a repository and of its links in the cache of `hf download`, and preview it', async () => {
    const folder = await embedderWith({});
    const snapshot = path.join(grid.folder, 'models--o--cached', 'snapshots', 'abc');
    mkdirSync(path.join(snapshot, '1_Pooling'), { recursive: true });
    for (const name of readdirSync(folder, { recursive: true, encoding: 'utf8' }).filter((name) => name !== '1_Pooling'))
      symlinkSync(path.relative(path.dirname(path.join(snapshot, name)), path.join(folder, name)), path.join(snapshot, name));
    const local = await pull(snapshot, '--quantize', 'q8_0');
    expect(local).toMatchObject({ name: 'cached:Q8_0', contextSize: 256, facts: { architecture: 'bert', purpose: 'vectors' } });
    expect(readdirSync(CACHE_FOLDER).filter((name) => name.startsWith('conversion-'))).toEqual([]);

    const source = publish(folder);
    const preview = await pull(source, '--quantize', 'Q8_0', '--dry-run');
    expect(preview).toMatchObject({ isConverted: true, contextSize: 256, facts: { purpose: 'vectors' } });
    expect(preview.facts.weightBytes / local.facts.weightBytes).toBeCloseTo(1, 1);
    expect(await pull(source, '--quantize', 'Q8_0')).toMatchObject({ sha256: local.sha256 });
  });

  it('read a tokenizer that Transformers 5 has saved, and weights under another name', async () => {
    const saved = { tokenizer_class: 'TokenizersBackend', backend: 'tokenizers', extra_special_tokens: ['[MASK]'] };
    const folder = await embedderWith({ 'tokenizer_config.json': saved });
    renameSync(path.join(folder, 'model.safetensors'), path.join(folder, 'weights.safetensors'));
    writeJson(folder, 'model.safetensors.index.json', { weight_map: { any: 'weights.safetensors' } });
    expect(await pull(folder)).toMatchObject({ facts: { purpose: 'vectors' } });
  });

  it.each<[string, Record<string, object>]>([
    ['Model NovelModel is not supported', { 'config.json': { architectures: ['NovelModel'] } }],
    ['Can not map tensor', { 'config.json': { num_hidden_layers: 5 } }],
    [
      'it needs Python code from its repository',
      { 'tokenizer_config.json': { tokenizer_class: 'OwnTokenizer', auto_map: { AutoTokenizer: ['own.OwnTokenizer', null] } } },
    ],
  ])('refuse before the weights are downloaded: %s', async (cause, changes) => {
    const folder = await embedderWith(changes);
    writeFileSync(path.join(folder, 'own.py'), 'from transformers import BertTokenizer as OwnTokenizer\n');
    expect(await grid.corpgrid('models', 'pull', publish(folder))).toMatchObject({ code: 2, stderr: expect.stringContaining(cause) });
    const asked = hub.requests.filter(({ path }) => /resolve.*\.(?:safetensors|py)$/.test(path));
    expect(asked.map(({ range }) => range)).toEqual(['bytes=0-65535']);
    expect(readdirSync(path.join(grid.folder, 'data', 'downloads'))).toEqual([]);
  });

  it('see neither the code nor the pickles of a local folder', async () => {
    const folder = await embedderWith({});
    for (const name of ['own.py', '1_Pooling/own.py', 'pytorch_model.bin', '.env']) writeFileSync(path.join(folder, name), '');
    const shown = [...(await converterInputs(folder, grid.folder)).keys()];
    expect(shown).toContain('model.safetensors');
    expect(shown.filter((name) => /\.(?:py|bin|env)$/.test(name))).toEqual([]);
  });

  it('quantize a local GGUF file, but not a second time', async () => {
    const { size } = await pull(await hubModel(SMOL), '--quantize', 'Q4_K_M', '--name', 'small');
    expect(size).toBeLessThan(110e6);
    expect((await grid.corpgrid('chat', 'small', '--temperature', '0', 'What is the capital of France?')).stdout).toContain('Paris');
    expect(await grid.corpgrid('models', 'pull', await hubModel(SMOL, 'Q8_0'), '--quantize', 'Q4_0')).toMatchObject({
      code: 2,
      stderr: expect.stringContaining('requantizing from type q8_0 is disabled'),
    });
  });
});
