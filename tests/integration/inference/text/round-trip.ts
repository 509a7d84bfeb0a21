import path from 'node:path';

import * as fc from 'fast-check';
import { getLlama, type Llama, LlamaLogLevel } from 'node-llama-cpp';
import { afterAll, beforeAll, onTestFinished } from 'vitest';

import { type ModelText, modelTextOf } from '#agent/inference/llama-cpp/loaded-model.ts';
import { wholeText } from '#agent/inference/llama-cpp/text/answer-text.ts';
import type { GenerationRequest } from '#contract/inference/generation.ts';
import { type VocabularyEntries, writeWithVocabulary } from '#tests/support/gguf/vocabularies.ts';
import { temporaryFolder } from '#tests/support/temporary-folder.ts';

import { sampling } from '../model-on-trial.ts';

const CODE = ['git add .', 'cd ..', 'bash ./run.sh', 'a != b', 'x ? y : z', 'f(a , b)', " ' ", " 's'", " 're", '"é!"', '{', '\\', 'a'];
const SPACES = [' ', '  ', '\t', '\n', '\n    ', '\r\n', '\u00a0', '\u3000'];
const SCRIPTS = ['größe', 'Привет', '你好，世界', 'नमस्ते', 'مرحبا', '한국어', '🙂', '👩‍💻', '\ufeff', '\ufffd', 'Ġ'];

export const texts = fc.array(fc.constantFrom(...CODE, ...SPACES, ...SCRIPTS), { maxLength: 24 }).map((parts) => parts.join(''));

/** Returns a function that writes a model with a vocabulary, and opens its text as the agent does. */
export function vocabularyOpener(): (vocabulary: VocabularyEntries) => Promise<ModelText & { readonly modelPath: string }> {
  let llama: Llama;
  beforeAll(async () => {
    llama = await getLlama({ gpu: false, build: 'never', skipDownload: true, progressLogs: false, logLevel: LlamaLogLevel.disabled });
  });
  afterAll(() => llama.dispose());
  return async (vocabulary) => {
    const modelPath = path.join(await temporaryFolder('vocabulary'), 'model.gguf');
    writeWithVocabulary(modelPath, vocabulary);
    const model = await llama.loadModel({ modelPath, vocabOnly: true });
    onTestFinished(() => model.dispose());
    return {
      ...modelTextOf(llama, model, { modelPath, contextSize: 64, sequences: 1, threads: 1, gpu: false, overheadBytes: 0 }),
      modelPath,
    };
  };
}

/** The text of a completion that gets these tokens one by one. */
export function streamedText(loaded: ModelText, tokens: readonly number[], fields: Partial<GenerationRequest> = {}): string {
  return wholeText(tokens, { loaded, request: { prompt: '', sampling: sampling(), ...fields }, place: 'free' });
}
