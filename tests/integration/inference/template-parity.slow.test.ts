import { spawn } from 'node:child_process';
import { once } from 'node:events';
import path from 'node:path';

import { describe, expect, it, onTestFinished } from 'vitest';

import { ModelChat } from '#agent/inference/chat/model-chat.ts';
import { freePort } from '#agent/inference/llama-server/free-port.ts';
import type { ChatMessage } from '#contract/inference/generation.ts';
import { SAMPLE_CALLS, SAMPLE_QUESTION, SAMPLE_TOOLS } from '#tests/support/family-samples.ts';
import { writeTinyLlama } from '#tests/support/gguf/tiny-llama.ts';
import { LLAMA_SERVER } from '#tests/support/llama-server.ts';
import { chatTemplates } from '#tests/support/llama-source.ts';
import { temporaryFolder } from '#tests/support/temporary-folder.ts';
import { waitUntil } from '#tests/support/wait-until.ts';

const SYSTEM: ChatMessage = { role: 'system', content: 'Be brief.' };
const CALL = { id: 'call00001', name: 'write', arguments: JSON.stringify(SAMPLE_CALLS[0]?.arguments) };
const CONVERSATIONS: Record<string, { messages: ChatMessage[]; tools: boolean }> = {
  question: { messages: [SAMPLE_QUESTION], tools: false },
  chat: {
    messages: [SYSTEM, SAMPLE_QUESTION, { role: 'assistant', content: 'Done.', thoughts: 'Easy.' }, { role: 'user', content: 'Again.' }],
    tools: false,
  },
  tools: { messages: [SYSTEM, SAMPLE_QUESTION], tools: true },
  result: {
    messages: [
      SAMPLE_QUESTION,
      { role: 'assistant', content: '', thoughts: 'I need a tool.', toolCalls: [CALL] },
      { role: 'tool', content: 'Written.', toolCallId: CALL.id },
    ],
    tools: true,
  },
};

/** The conversations whose prompts differ. docs/internals/inference.md explains each. */
const DIFFERENCES: Record<string, string[]> = {
  // The template lists no tools, or its call format is unknown: the system message lists them.
  ...Object.fromEntries(
    [
      'HuggingFaceTB-SmolLM3-3B', 'deepseek-ai-DeepSeek-R1-Distill-Llama-8B', 'deepseek-ai-DeepSeek-R1-Distill-Qwen-32B',
      'deepseek-ai-DeepSeek-V3.1', 'fireworks-ai-llama-3-firefunction-v2', 'google-gemma-2-2b-it', 'llama-cpp-rwkv-world',
      'meetkai-functionary-medium-v3.2', 'microsoft-Phi-3.5-mini-instruct', 'openbmb-MiniCPM5-1B',
    ].map((name) => [name, ['tools', 'result']]),
  ), // prettier-ignore
  // The template drops earlier calls.
  'LFM2-8B-A1B': ['result'],
  'LFM2.5-Instruct': ['result'],
  'ibm-granite-granite-3.3-2B-Instruct': ['result'],
  // llama-server drops earlier reasoning or an earlier answer.
  'LFM2.5-8B-A1B': ['result'],
  'upstage-Solar-Open-100B': ['result'],
  'unsloth-mistral-Devstral-Small-2507': ['chat'],
  // llama-server names the type of a nested object differently.
  'CohereForAI-c4ai-command-r-plus-tool_use': ['tools', 'result'],
  // llama-server does not start with these.
  'IFM-K2-Horizon': ['question', 'chat', 'tools', 'result'],
  'muse-spark': ['question', 'chat', 'tools', 'result'],
  'tencent-Hy3': ['question', 'chat', 'tools', 'result'],
};

function openAiBody({ messages, tools }: (typeof CONVERSATIONS)[string]): object {
  return {
    messages: messages.map(({ role, content, thoughts, toolCalls, toolCallId }) => ({
      role,
      content,
      reasoning_content: thoughts,
      tool_calls: toolCalls?.map(({ id, ...call }) => ({ id, type: 'function', function: call })),
      ...(toolCallId && { tool_call_id: toolCallId, name: CALL.name }),
    })),
    ...(tools && {
      tools: SAMPLE_TOOLS.map((tool) => ({ type: 'function', function: { ...tool, parameters: JSON.parse(tool.parameters) } })),
    }),
  };
}

async function serverFor(template: string): Promise<string> {
  const model = path.join(await temporaryFolder('template'), 'tiny.gguf');
  writeTinyLlama(model, { template });
  const port = await freePort();
  const args = ['--model', model, '--port', String(port), '--ctx-size', '256', '--threads', '1', '--jinja', '--no-warmup', '--offline'];
  const server = spawn(LLAMA_SERVER ?? 'llama-server', args, { stdio: 'ignore', env: { ...process.env, TZ: 'UTC' } });
  const exit = once(server, 'exit');
  onTestFinished(async () => {
    server.kill('SIGKILL');
    await exit;
  });
  const url = `http://127.0.0.1:${port}`;
  await waitUntil(
    'llama-server is ready',
    async () => server.exitCode !== null || (await fetch(`${url}/health`).catch(() => null))?.ok === true,
  );
  return url;
}

// TranslateGemma's template takes a text with its languages instead of a chat.
describe.each([...chatTemplates()].filter(([name]) => !name.includes('translategemma')))('the prompt of %s', (name, template) => {
  it("equals llama-server's", async () => {
    const url = await serverFor(template);
    const chat = ModelChat.of(template, { controlNames: [], bos: '<s>', eos: '</s>', isSpaced: true });
    const different: string[] = [];
    for (const [title, conversation] of Object.entries(CONVERSATIONS)) {
      const toolUse = conversation.tools ? { tools: SAMPLE_TOOLS, choice: 'auto' as const, parallel: true } : undefined;
      // The server removes the first token, which its tokenizer adds.
      const ours = chat?.prompt({ messages: conversation.messages, toolUse }).texts[0]?.text.replace(/^<s>/, '');
      const response = await fetch(`${url}/apply-template`, { method: 'POST', body: JSON.stringify(openAiBody(conversation)) }).catch(
        () => null,
      );
      const body = (await response?.json()) as { prompt?: string };
      const theirs = body?.prompt;
      if (ours !== theirs) different.push(title);
    }
    expect(different).toEqual(DIFFERENCES[name] ?? []);
  });
});
