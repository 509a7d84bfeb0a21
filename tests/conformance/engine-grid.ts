import { type ChildProcess, spawn } from 'node:child_process';
import { cp, mkdtemp, rename } from 'node:fs/promises';
import path from 'node:path';

import { expect } from 'vitest';

import { freePort } from '#agent/inference/llama-server/free-port.ts';
import { modelConverter } from '#bin/conversion/converter.ts';
import { servedModel } from '#tests/integration/engines/model-servers/served-model.ts';
import { writeScriptedLlama } from '#tests/support/gguf/scripted-llama.ts';
import { writeTinyBert } from '#tests/support/gguf/tiny-bert.ts';
import { writeTinyLlama } from '#tests/support/gguf/tiny-llama.ts';
import { type Grid, startGrid } from '#tests/support/grid.ts';
import { LLAMA_SERVER, shared } from '#tests/support/llama-server.ts';
import { chatTemplates } from '#tests/support/llama-source.ts';
import { writeJson, writeModelFolder } from '#tests/support/safetensors/model-folder.ts';
import { smallTokenizer } from '#tests/support/safetensors/tokenizers.ts';
import { waitUntil } from '#tests/support/wait-until.ts';

/** A grid that has the same models on every engine, under the names ENGINE-MODEL. */

export const ENGINES = ['builtin', 'llama', 'upstream', 'python'] as const;
export type Engine = (typeof ENGINES)[number];
export const CONTEXT = 1_024;

/** As strict as the templates of Qwen3.5 and Mistral together: a system message comes first, and the roles alternate. */
const STRICT = `{%- set ns = namespace(last='assistant') -%}
{%- if tools -%}{{ '<|im_start|>tools\\n' }}{%- for t in tools -%}{{ t.function.name + ': ' + t.function.description + '\\n' }}{%- endfor -%}{%- endif -%}
{%- for m in messages -%}
  {%- if m.role == 'system' and not loop.first -%}{{ raise_exception('A system message must come first.') }}{%- endif -%}
  {%- if m.role == 'user' and ns.last != 'assistant' or m.role == 'assistant' and ns.last == 'assistant' -%}
    {{ raise_exception('Conversation roles must alternate.') }}
  {%- endif -%}
  {%- if m.role != 'system' -%}{%- set ns.last = m.role -%}{%- endif -%}
  {{ '<|im_start|>' + m.role + '\\n' + (m.content or '') }}
  {%- for call in m.tool_calls or [] -%}
    {{ '<tool_call>\\n{"name": "' + call.function.name + '", "arguments": ' + call.function.arguments | tojson + '}\\n</tool_call>' }}
  {%- endfor -%}
  {{ '<|im_end|>\\n' }}
{%- endfor -%}
{%- if add_generation_prompt -%}{{ '<|im_start|>assistant\\n' }}{%- endif -%}`;

/** With the options that llama-server needs for each. The Python server has only `chat`, and `plain`, whose template drops tools. */
const MODELS = {
  chat: [],
  gemma: [],
  thinker: [],
  coder: [],
  embedder: ['--embeddings'],
  reranker: ['--reranking'],
} as const;
export type Model = keyof typeof MODELS;

async function writeModels(folder: string): Promise<void> {
  const file = (model: Model): string => path.join(folder, `${model}.gguf`);
  const source = path.join(folder, 'chat');
  const decoder = { type: 'ByteLevel', add_prefix_space: false, trim_offsets: false, use_regex: false };
  const { vocab } = smallTokenizer()['model'] as { vocab: Record<string, number> };
  writeModelFolder(source, {
    tokenizer: { ...smallTokenizer(), decoder },
    config: { max_position_embeddings: CONTEXT },
    // It writes only letters, because the engines differ in how they show a broken character.
    edit(tensors) {
      const { shape: [, width = 0] = [], values } = tensors.get('lm_head.weight') ?? {};
      const letters = new Set(Object.entries(vocab).flatMap(([token, id]) => (/^[a-z]$/.test(token) ? id : [])));
      values?.forEach((value, at) => (values[at] = letters.has(Math.floor(at / width)) ? 20 * value : 0));
    },
  });
  writeJson(source, 'tokenizer_config.json', { eos_token: '<|im_end|>', bos_token: null, chat_template: STRICT });
  const workFolder = await mkdtemp(path.join(folder, 'converted-'));
  await rename(await modelConverter.convert({ source, workFolder }, { signal: new AbortController().signal, onStep() {} }), file('chat'));
  await cp(source, path.join(folder, 'plain'), { recursive: true });
  const plain = STRICT.replace('if tools', 'if false');
  writeJson(path.join(folder, 'plain'), 'tokenizer_config.json', { eos_token: '<|im_end|>', bos_token: null, chat_template: plain });
  const call = '<tool_call>\n{"name": "f", "arguments": {}}\n</tool_call>';
  writeScriptedLlama(file('gemma'), { template: chatTemplates().get('google-gemma-2-2b-it') ?? '', reply: call });
  writeScriptedLlama(file('thinker'), { template: chatTemplates().get('Qwen3.5-4B') ?? '', reply: 'Let me count' });
  writeTinyLlama(file('coder'), { infill: true });
  writeTinyBert(file('embedder'));
  writeTinyBert(file('reranker'), { reranks: true });
}

export async function startEngineGrid(): Promise<{ grid: Grid; upstreamUrls: Record<string, string>; end(): Promise<void> }> {
  const grid = await startGrid();
  const servers: ChildProcess[] = [];
  const upstreamUrls: Record<string, string> = {};
  async function end(): Promise<void> {
    for (const server of servers) server.kill('SIGKILL');
    await grid.end();
  }
  async function corpgrid(...args: string[]): Promise<void> {
    const { code, stderr } = await grid.corpgrid(...args);
    expect(code, stderr).toBe(0);
  }
  try {
    const { folder } = grid;
    await writeModels(folder);
    const llama = shared('llama', LLAMA_SERVER ?? 'llama-server');
    const transformers = shared('python', process.env['CORPGRID_TRANSFORMERS'] ?? 'transformers');
    const more = [...llama.agentOptions, ...transformers.agentOptions];
    for (const [model, options] of Object.entries(MODELS)) {
      const args = ['-m', `${model}.gguf`, '-c', String(CONTEXT), '-t', '1', ...options];
      const port = String(await freePort());
      servers.push(spawn(LLAMA_SERVER ?? '', [...args, '--port', port, '--alias', `upstream-${model}`], { cwd: folder, stdio: 'ignore' }));
      upstreamUrls[model] = `http://127.0.0.1:${port}/v1`;
      more.push('--upstream', upstreamUrls[model]);
      const inputs = ['--input', `${model}.gguf`, '--mount', 'llama'];
      await servedModel(grid, `llama-${model}`).serve(folder, ...inputs, '--', `${llama.bin}/llama-server`, ...args, '--port', '8000');
      const context = options.length > 0 ? [] : ['--context', String(CONTEXT)];
      await corpgrid('models', 'pull', path.join(folder, `${model}.gguf`), '--name', `builtin-${model}`, '--no-trial', ...context);
    }
    for (const model of ['chat', 'plain']) {
      const command = `${transformers.bin}/python ${transformers.bin}/transformers serve ${model} --port 8000 --device cpu --dtype float32`;
      await servedModel(grid, `python-${model}`).serve(folder, '--input', model, '--mount', 'python', '--', ...command.split(' '));
    }
    await grid.startAgent('all', { slots: 2, threads: 1, dedicated: true, more });
    await waitUntil('all models are listed', async () => (await grid.client.models()).length === 3 * servers.length + 2);
    for (const model of ['llama-chat', 'python-chat']) await corpgrid('models', 'load', model, '--wait');
    return { grid, upstreamUrls, end };
  } catch (error) {
    await end();
    throw error;
  }
}
