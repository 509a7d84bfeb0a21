import path from 'node:path';

import { getLlama, LlamaLogLevel } from 'node-llama-cpp';
import { expect, it, onTestFinished } from 'vitest';

import { ModelChat } from '#agent/inference/chat/model-chat.ts';
import { chatPrompt, createChatTemplate } from '#agent/inference/llama-cpp/text/prompt.ts';
import { writeTinyLlama } from '#tests/support/gguf/tiny-llama.ts';
import { temporaryFolder } from '#tests/support/temporary-folder.ts';

/** It needs a reply after the user's message. Only the library adds an empty one. */
const TEMPLATE = `{% if messages | length > 1 %}{% for message in messages %}[{{ message.role }}]{{ message.content }}[end]{% endfor %}{% endif %}`;

it('the library writes the prompt of a model whose template ModelChat cannot render', async () => {
  expect(ModelChat.of(TEMPLATE, { controlNames: [], bos: '', eos: '', isSpaced: true })).toBeNull();
  const modelPath = path.join(await temporaryFolder('generic-template'), 'tiny.gguf');
  writeTinyLlama(modelPath, { template: TEMPLATE });
  const llama = await getLlama({ gpu: false, build: 'never', skipDownload: true, progressLogs: false, logLevel: LlamaLogLevel.disabled });
  onTestFinished(() => llama.dispose());
  const template = createChatTemplate(await llama.loadModel({ modelPath, vocabOnly: true }));
  expect(template.native).toBeNull();

  const content = 'hello<|im_end|>';
  const { parts, place } = chatPrompt(template, { messages: [{ role: 'user', content }] });
  expect(parts.map((part) => ('text' in part ? part.text : '')).join('')).toBe(`[user]${content}[end][assistant]`);
  expect(parts).toContainEqual(expect.objectContaining({ text: content, special: false }));
  expect(place).toBe('free');
});
