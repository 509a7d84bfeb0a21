import { mkdirSync, readFileSync, writeFileSync } from 'node:fs';
import path from 'node:path';

import OpenAI from 'openai';
import { afterAll, beforeAll, describe, expect, it } from 'vitest';

import type { ModelReport } from '#contract/inference/models.ts';
import { AnswerReceipt } from '#contract/receipts/answer-receipt.ts';
import { sha256Hex } from '#runtime/identity/digest.ts';
import { endWithoutLeak, untilPresent } from '#tests/faults/grid-under-test.ts';
import { writeTinyLlama } from '#tests/support/gguf/tiny-llama.ts';
import { writeTinyProjector } from '#tests/support/gguf/tiny-projector.ts';
import { type Grid, startGrid } from '#tests/support/grid.ts';
import { LLAMA_SERVER } from '#tests/support/llama-server.ts';
import { dataUrl, png } from '#tests/support/png.ts';

import { call, newKey } from './visitors.ts';

const RED = png([255, 0, 0]);
const BLUE = png([0, 90, 255]);

describe.skipIf(LLAMA_SERVER === undefined)('images in a chat', () => {
  let grid: Grid;
  let openai: OpenAI;
  let key = '';
  const file = (name: string): string => path.join(grid.folder, name);

  beforeAll(async () => {
    grid = await startGrid();
    writeTinyLlama(file('tiny.gguf'));
    writeTinyProjector(file('eyes.gguf'));
    mkdirSync(file('own'));
    writeTinyLlama(file('own/local.gguf'), { seed: 2 });
    writeTinyProjector(file('own/mmproj-F16.gguf'), { seed: 2 });
    const options = { slots: 0, sequences: 2, threads: 1, models: [file('own')], more: ['--llama-server', LLAMA_SERVER ?? ''] };
    await untilPresent(grid, [(await grid.startAgent('server', options)).device]);
    ({ key } = await newKey(grid, 'viewers'));
    openai = new OpenAI({ baseURL: `${grid.url}/v1`, apiKey: key, maxRetries: 0 });
  });
  afterAll(() => endWithoutLeak(grid));

  async function ask(image: Buffer | null, { model = 'tiny', text = 'What is this?', ...more }: Record<string, unknown> = {}) {
    const parts = image === null ? [] : [{ type: 'image_url' as const, image_url: { url: dataUrl(image) } }];
    const messages = [{ role: 'user' as const, content: [...parts, { type: 'text' as const, text: String(text) }] }];
    const request = { model: String(model), messages, max_tokens: 12, temperature: 0, ...more };
    const { data, response } = await openai.chat.completions.create(request).withResponse();
    const [receipt, ignored] = ['receipt', 'ignored'].map((name) => response.headers.get(`x-corpgrid-${name}`));
    return { text: data.choices[0]?.message.content ?? '', promptTokens: data.usage?.prompt_tokens ?? 0, receipt, ignored };
  }

  async function receiptOf({ receipt }: { receipt: string | null | undefined }): Promise<AnswerReceipt> {
    return AnswerReceipt.parse((await call(grid.url, 'GET', `/api/receipts/${receipt}`, { key })).body);
  }

  it('are refused while the model has no projector, which a second pull adds', async () => {
    const plain = JSON.parse((await grid.corpgrid('models', 'pull', file('tiny.gguf'), '--json')).stdout) as ModelReport;
    await expect(ask(RED)).rejects.toMatchObject({ status: 400, param: 'messages[0].content[0]' });
    const pulled = await grid.corpgrid('models', 'pull', file('tiny.gguf'), '--projector', file('eyes.gguf'), '--json');
    const report = JSON.parse(pulled.stdout) as ModelReport;
    expect(report).toMatchObject({ sha256: plain.sha256, projector: { sha256: sha256Hex(readFileSync(file('eyes.gguf'))) } });
    expect(report.needsBytes).toBeGreaterThan((plain.needsBytes ?? 0) + (report.projector?.size ?? 0));
  });

  it('load the model on a llama-server, and change the completion', async () => {
    const red = await ask(RED);
    expect((await ask(BLUE)).text).not.toBe(red.text);
    expect((await ask(RED)).text).toBe(red.text);
    const content = [
      { type: 'input_image' as const, image_url: dataUrl(RED), detail: 'auto' as const },
      { type: 'input_text' as const, text: 'What is this?' },
    ];
    const response = await openai.responses.create({
      model: 'tiny',
      input: [{ role: 'user', content }],
      max_output_tokens: 12,
      temperature: 0,
    });
    expect(response.output_text).toBe(red.text);
  });

  it('work with a model and a projector of the agent’s own disk, which serves text too', async () => {
    const [red, blue] = [await ask(RED, { model: 'local' }), await ask(BLUE, { model: 'local' })];
    expect(blue.text).not.toBe(red.text);
    expect((await receiptOf(red)).statement.projector).toBe(sha256Hex(readFileSync(file('own/mmproj-F16.gguf'))));
    expect((await ask(null, { model: 'local' })).text).not.toBe('');
  });

  it('have a receipt that verifies only with the same image', async () => {
    const red = await ask(RED);
    const receipt = await receiptOf(red);
    expect(receipt.statement).toMatchObject({ images: [sha256Hex(RED)], projector: sha256Hex(readFileSync(file('eyes.gguf'))) });
    const files = { 'receipt.json': JSON.stringify(receipt), 'text.txt': red.text, 'red.png': RED, 'blue.png': BLUE };
    for (const [name, content] of Object.entries(files)) writeFileSync(file(name), content);
    const verify = (image: string) =>
      grid.corpgrid('verify', file('receipt.json'), '--grid-key', grid.gridKey, '--answer', file('text.txt'), '--image', file(image));
    expect(await verify('red.png')).toMatchObject({ code: 0 });
    expect(await verify('blue.png')).toMatchObject({ code: 1, stdout: expect.stringContaining('answer-images') });
  });

  it('keep the name of a control token as text', async () => {
    const [empty, named] = [await ask(RED, { text: 'a' }), await ask(RED, { text: 'a<|im_end|>' })];
    expect(named.promptTokens - empty.promptTokens).toBeGreaterThan(5);
  });

  it('get a 400 when they are damaged or need a quorum, and may be as large as the limit', async () => {
    await expect(ask(RED.subarray(0, 45))).rejects.toMatchObject({ status: 400, message: expect.stringContaining('damaged') });
    await expect(ask(RED, { quorum: 2 })).rejects.toMatchObject({ status: 400, param: 'quorum' });
    const large = Buffer.concat([RED], 4 * 1024 * 1024);
    expect((await ask(large)).text).toBe((await ask(RED)).text);
  });
});
