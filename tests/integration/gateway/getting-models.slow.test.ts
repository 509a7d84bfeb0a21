import { execFileSync } from 'node:child_process';
import { mkdirSync, readdirSync, readFileSync, rmSync, statSync, truncateSync, writeFileSync } from 'node:fs';
import path from 'node:path';

import OpenAI from 'openai';
import { afterAll, beforeAll, describe, expect, it } from 'vitest';

import type { ModelReport } from '#contract/inference/models.ts';
import { sha256Hex } from '#runtime/identity/digest.ts';
import { endWithoutLeak, untilPresent } from '#tests/faults/grid-under-test.ts';
import { encodeGguf } from '#tests/support/gguf/gguf-writer.ts';
import { tinyLlama, writeTinyLlama } from '#tests/support/gguf/tiny-llama.ts';
import { tinyProjector } from '#tests/support/gguf/tiny-projector.ts';
import { type Grid, startGrid } from '#tests/support/grid.ts';
import { HUB_TOKEN, type HubDouble, startHubDouble } from '#tests/support/hub-double.ts';
import { CHAT_TEMPLATE, writeModelFolder } from '#tests/support/safetensors/model-folder.ts';

/** llama.cpp's own tool, which is installed beside its server. */
const GGUF_SPLIT = (process.env['CORPGRID_LLAMA_SERVER'] ?? 'llama-server').replace(/llama-server$/, 'llama-gguf-split');
const TEXT = ' one two three four';

describe('getting models', () => {
  let grid: Grid;
  let hub: HubDouble;
  let whole = '';

  beforeAll(async () => {
    hub = await startHubDouble();
    grid = await startGrid({ environment: { HF_ENDPOINT: `${hub.url}/`, HF_TOKEN: HUB_TOKEN } });
    await untilPresent(grid, [(await grid.startAgent('one', { slots: 0, sequences: 1 })).device]);
    whole = path.join(grid.folder, 'whole.gguf');
    writeTinyLlama(whole, { recite: TEXT, ends: true });
  });
  afterAll(async () => {
    await hub.close();
    await endWithoutLeak(grid);
  });

  /** Returns the paths of the parts. The first has no tensors. */
  function split(name: string): string[] {
    const folder = path.join(grid.folder, name);
    mkdirSync(folder);
    execFileSync(GGUF_SPLIT, ['--split-max-tensors', '8', '--no-tensor-first-split', whole, path.join(folder, name)], { stdio: 'pipe' });
    return readdirSync(folder).map((file) => path.join(folder, file));
  }

  async function pull(...args: string[]): Promise<ModelReport> {
    const ended = await grid.corpgrid('models', 'pull', '--no-trial', ...args, '--json');
    expect(ended).toMatchObject({ code: 0 });
    return JSON.parse(ended.stdout) as ModelReport;
  }

  function chat(model: string): Promise<OpenAI.ChatCompletion> {
    const openai = new OpenAI({ baseURL: `${grid.url}/v1`, apiKey: grid.adminKey, maxRetries: 0 });
    return openai.chat.completions.create({ model, messages: [{ role: 'user', content: 'hello' }], max_tokens: 16, temperature: 0 });
  }

  it('joins a private multi-part model from the hub, behind a rate limit, and serves it', async () => {
    const files = Object.fromEntries(split('tiny-Q4_K_M').map((file) => [`Q4_K_M/${path.basename(file)}`, readFileSync(file)]));
    hub.repositories.set('acme/Tiny-GGUF', { files, access: 'private' }).set('other/Tiny-GGUF', { files });
    hub.limits.push({ ratelimit: '"api";r=0;t=0' });
    expect(await pull('hf:acme/Tiny-GGUF')).toMatchObject({ name: 'Tiny', sha256: sha256Hex(readFileSync(whole)) });
    expect((await chat('Tiny')).choices[0]?.message.content).toContain('one two three four');
    expect(await pull('hf:acme/Tiny-GGUF')).toMatchObject({ name: 'Tiny' });
    expect(await grid.corpgrid('models', 'pull', 'hf:other/Tiny-GGUF')).toMatchObject({ stderr: expect.stringContaining('already used') });
    expect(await grid.corpgrid('models', 'pull', 'hf:acme/Tiny-GGUF:Q8_0')).toMatchObject({
      code: 2,
      stderr: expect.stringContaining('has no quantization Q8_0; it has Q4_K_M'),
    });
  });

  it('downloads the projector of a repository, unless it is not wanted or does not fit', async () => {
    const [fitting, unfit] = [encodeGguf(tinyProjector()), encodeGguf(tinyProjector({ width: 8 }))];
    const model = { 'm-Q8_0.gguf': readFileSync(whole) };
    hub.repositories.set('acme/vision', { files: { ...model, 'mmproj-F32.gguf': unfit, 'mmproj-F16.gguf': fitting } });
    hub.repositories.set('acme/unfit', { files: { ...model, 'mmproj-F16.gguf': unfit } });
    const projector = { sha256: sha256Hex(fitting) };
    expect(await pull('hf:acme/vision')).toMatchObject({ name: 'vision', projector });
    expect(await pull('hf:acme/vision', '--name', 'text', '--no-projector')).toMatchObject({ projector: null });
    expect(await pull('hf:acme/vision', '--name', 'text', '--projector', 'hf:acme/vision')).toMatchObject({ projector });
    expect(await grid.corpgrid('models', 'pull', 'hf:acme/unfit')).toMatchObject({
      code: 0,
      stderr: expect.stringContaining('unfit is stored without its projector mmproj-F16.gguf'),
    });
  });

  it('takes the names of Hugging Face and Ollama, and the projector and sampling values of a folder', async () => {
    const files = { 'm-Q8_0.gguf': readFileSync(whole), 'mmproj-F16.gguf': encodeGguf(tinyProjector()) };
    hub.repositories.set('acme/named', { files });
    expect(await pull('acme/named', '--dry-run')).toMatchObject({ name: 'named' });
    expect(await pull('hf.co/acme/named:Q8_0')).toMatchObject({ name: 'named:Q8_0' });
    expect(await grid.corpgrid('models', 'pull', 'qwen3:0.6b')).toMatchObject({ code: 2, stderr: expect.stringContaining('search=qwen3') });
    const [gguf, tuned] = [path.join(grid.folder, 'gguf'), path.join(grid.folder, 'tuned')];
    mkdirSync(gguf);
    for (const [name, bytes] of Object.entries(files)) writeFileSync(path.join(gguf, name), bytes);
    expect(await pull(gguf)).toMatchObject({ projector: { sha256: sha256Hex(files['mmproj-F16.gguf']) } });
    writeModelFolder(tuned, {});
    writeFileSync(path.join(tuned, 'generation_config.json'), '{"top_p": 0.8}');
    expect((await pull(tuned)).settings.sampling).toEqual({ topP: 0.8 });
  });

  it('joins local parts, given one of them or their folder', async () => {
    const [, second = ''] = split('local');
    const sha256 = sha256Hex(readFileSync(whole));
    expect(await pull(second)).toMatchObject({ name: 'local', sha256 });
    expect(await pull(path.dirname(second), '--name', 'again')).toMatchObject({ name: 'again', sha256 });
    rmSync(second);
    expect(await grid.corpgrid('models', 'pull', path.dirname(second))).toMatchObject({
      code: 2,
      stderr: expect.stringContaining('local-00002-of-00004.gguf is missing'),
    });
  });

  it('converts a safetensors folder, loads it with progress, and chats with its template', async () => {
    const folder = path.join(grid.folder, 'Qwen3-tiny');
    writeModelFolder(folder, { config: { architectures: ['Qwen3ForCausalLM'], head_dim: 32 }, type: 'BF16', shards: 2 });
    writeFileSync(path.join(folder, 'chat_template.jinja'), CHAT_TEMPLATE.replace('}}\n', '}}:\n').replace('assistant', 'assistant:'));
    expect(await pull(`${folder}/`)).toMatchObject({ name: 'Qwen3-tiny', facts: { architecture: 'qwen3', hasChatTemplate: true } });
    const loaded = await grid.corpgrid('models', 'load', 'Qwen3-tiny', '--wait', '--json');
    expect(loaded).toMatchObject({ code: 0, stderr: expect.stringMatching(/^Qwen3-tiny: (downloading|loading)[^]*ready\n$/) });
    expect(JSON.parse(loaded.stdout)).toMatchObject({ replicas: [{ state: 'ready' }] });
    // Three control tokens, "user:\n", "he" "ll" "o", "\n" and "assistant:\n".
    expect((await chat('Qwen3-tiny')).usage).toMatchObject({ prompt_tokens: 3 + 6 + 3 + 1 + 11 });
  });

  it('reports why a model could not be loaded', async () => {
    const file = path.join(grid.folder, 'incomplete.gguf');
    const { metadata, tensors } = tinyLlama();
    writeFileSync(file, encodeGguf({ metadata, tensors: tensors.slice(0, -1) }));
    await pull(file);
    expect(await grid.corpgrid('models', 'load', 'incomplete', '--wait')).toMatchObject({
      code: 1,
      stderr: expect.stringContaining('incomplete could not be loaded'),
    });
  });

  it('refuses damaged and unsupported models with exit code 2, and stores nothing', async () => {
    const { metadata, tensors } = tinyLlama();
    const future = encodeGguf({ metadata: [['general.architecture', { type: 'string', value: 'llama9' }], ...metadata.slice(1)], tensors });
    const at = (name: string): string => path.join(grid.folder, name);
    hub.repositories.set('acme/refused-hub', { files: { 'm.gguf': future } });
    writeFileSync(at('refused-future.gguf'), future);
    writeFileSync(at('refused-cut.gguf'), readFileSync(whole).subarray(0, -100));
    writeModelFolder(at('refused-nan'), { edit: (all) => void all.get('lm_head.weight')?.values.fill(Number.NaN, -1) });
    writeModelFolder(at('refused-short'));
    truncateSync(at('refused-short/model.safetensors'), statSync(at('refused-short/model.safetensors')).size - 4);
    const causes = {
      'hf:acme/refused-hub': 'does not support the architecture "llama9"',
      [at('refused-future.gguf')]: 'does not support the architecture "llama9"',
      [at('refused-cut.gguf')]: 'the file is truncated',
      [at('refused-nan')]: 'lm_head.weight contains NaN',
      [at('refused-short')]: 'model.safetensors: the file is truncated',
    };
    for (const [source, cause] of Object.entries(causes))
      expect(await grid.corpgrid('models', 'pull', source)).toMatchObject({ code: 2, stderr: expect.stringContaining(cause) });
    const models = (await grid.client.get('/api/models')) as ModelReport[];
    expect(models.filter(({ name }) => name.startsWith('refused'))).toEqual([]);
  });
});
