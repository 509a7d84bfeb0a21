import { sha256 } from '@noble/hashes/sha2.js';

import { REASONING_CLOSE, REASONING_OPEN } from '#contract/inference/reasoning-text.ts';
import { type AnswerStatement, textDigestOf } from '#contract/receipts/answer-receipt.ts';

export interface CompletionText {
  readonly content: string;
  readonly reasoning: string;
}

const SPACES = ['', '\n', '\n\n', ' '];

/**
 * The text that the device signed, if it is this completion; otherwise null. The API returns reasoning without its markers and without the
 * white space around them, so the usual forms are tried.
 */
export function findSignedText(statement: Pick<AnswerStatement, 'text' | 'textFrom'>, completion: CompletionText): string | null {
  for (const text of formsOf(completion)) if (textDigestOf(text.slice(statement.textFrom), sha256) === statement.text) return text;
  return null;
}

function* formsOf({ content, reasoning }: CompletionText): Generator<string> {
  if (reasoning === '') yield content;
  for (const lead of SPACES) {
    for (const first of SPACES) {
      for (const last of SPACES) {
        const opened = lead + REASONING_OPEN + first + reasoning + last;
        if (content === '') yield opened;
        for (const between of SPACES) yield opened + REASONING_CLOSE + between + content;
      }
    }
  }
}
