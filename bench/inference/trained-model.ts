import { symlink } from 'node:fs/promises';
import path from 'node:path';

import { getLlama, LlamaLogLevel, type Token } from 'node-llama-cpp';

import { hubModel, SMOL } from '#tests/support/hub-models.ts';

import { MODEL } from './completions-client.ts';

const TEXT =
  `A company owns more computers than it uses. Most of them stand on desks, where they wait for the next key press, and at night they
do nothing at all. A program on each machine reports how many cores and how much memory are free, and a server hands out small pieces of work.
When the user returns, the work moves to another machine. `.replaceAll('\n', ' ');
/** Tokens from this id on are words and parts of words, and not control tokens or single bytes. */
const FIRST_WORD = 1_000;

/** SmolLM2-135M-Instruct in Q8_0, with a vocabulary of 49,152 tokens. */
export interface TrainedModel {
  readonly path: string;
  /** The tokens that end a completion. A benchmark bans them, so that each completion has the same length. */
  readonly endTokens: readonly number[];
  /** English text of this many tokens. Each call starts with another token, so that no prefix is cached. */
  prompt(length: number): number[];
}

/** Gets the model from the hub on first use. @param folder gets a link to it, because an agent names a model after its file */
export async function trainedModel(folder: string): Promise<TrainedModel> {
  const link = path.join(folder, `${MODEL}.gguf`);
  await symlink(await hubModel(SMOL, 'Q8_0'), link);
  await using llama = await getLlama({ gpu: false, build: 'never', skipDownload: true, logLevel: LlamaLogLevel.error });
  await using model = await llama.loadModel({ modelPath: link, vocabOnly: true });
  const text = model.tokenize(TEXT);
  let opening = FIRST_WORD;
  return {
    path: link,
    endTokens: [...model.iterateAllTokens()].filter((token: Token) => model.isEogToken(token)),
    prompt: (length) => [opening++, ...Array.from({ length: length - 1 }, (_, n) => text[n % text.length] ?? 0)],
  };
}
