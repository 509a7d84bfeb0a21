import type { GgufTokens } from '#contract/gguf/gguf-tokens.ts';
import { isRecord } from '#contract/json-value.ts';

import { anyOf } from './call-patterns.ts';

/**
 * Keeps users' text from becoming control tokens. Before the template is rendered, each name of a control token in the request is replaced
 * by a placeholder. Only the stretches of the prompt that contain a placeholder are tokenized as plain text, so an ordinary prompt is
 * tokenized in one piece, as the model was trained.
 */

export interface PromptText {
  readonly text: string;
  /** Whether names of control tokens in this text become those tokens. */
  readonly special: boolean;
}

export interface Vocabulary {
  /** The names of control tokens. */
  readonly controlNames: readonly string[];
  readonly bos: string;
  readonly eos: string;
  /** The tokenizer puts a space before every text, so a text cannot be cut in two. */
  readonly isSpaced: boolean;
}

const NORMAL = 1;
const UNKNOWN = 2;
const CONTROL = 3;

/** Some vocabularies, such as DeepSeek's, declare their message marks as user-defined tokens. Those have a bar in their name. */
function isControlName(piece: string, type: number | undefined): boolean {
  if (type === CONTROL || type === UNKNOWN) return piece.trim() !== '';
  return type !== undefined && type !== NORMAL && /^<.*[|｜].*>$/.test(piece);
}

export function controlNamesOf({ pieces, types }: GgufTokens): string[] {
  return pieces.filter((piece, token) => isControlName(piece, types[token]));
}

/** Letters and digits only, so that no template trims or escapes it. */
const PLACEHOLDER = /cgx(\d+)xz/gi;

/** The replacements in one prompt. */
export interface Shield {
  /** Copies a JSON value with the names in its strings and keys replaced. */
  protect<T>(value: T): T;
  /** Puts the names back into the rendered prompt. */
  restore(prompt: string): PromptText[];
}

export function createShields({ controlNames, isSpaced }: Vocabulary): () => Shield {
  const names = new RegExp(`(${anyOf(controlNames)})`);
  const unsafe = new RegExp(`${anyOf(controlNames)}|[cC][gG][xX](?=\\d)`, 'g');
  return () => {
    const replaced: string[] = [];
    const protect = (value: unknown): unknown => {
      if (typeof value === 'string') return value.replaceAll(unsafe, (name) => `cgx${replaced.push(name) - 1}xz`);
      if (Array.isArray(value)) return value.map(protect);
      if (!isRecord(value)) return value;
      return Object.fromEntries(Object.entries(value).map(([key, item]) => [protect(key), protect(item)]));
    };
    /** The engine finds user-defined tokens even in plain text, so a name is also cut in two where that adds no space. */
    const plain = (stretch: string): PromptText[] => {
      const texts = [''];
      for (const [index, part] of stretch.split(PLACEHOLDER).entries()) {
        const [first = '', ...others] = index % 2 === 0 ? [part] : (replaced[Number(part)] ?? '');
        texts.push((texts.pop() ?? '') + first);
        if (others.length > 0) texts.push((isSpaced ? (texts.pop() ?? '') : '') + others.join(''));
      }
      return texts.map((text) => ({ text, special: false }));
    };
    return {
      protect: <T>(value: T) => protect(value) as T,
      restore(prompt) {
        if (replaced.length === 0) return [{ text: prompt, special: true }];
        const pieces: PromptText[] = [];
        let special = '';
        for (const stretch of prompt.split(names)) {
          if (stretch.search(PLACEHOLDER) < 0) special += stretch;
          else {
            pieces.push({ text: special, special: true });
            for (const piece of plain(stretch)) pieces.push(piece);
            special = '';
          }
        }
        return [...pieces, { text: special, special: true }].filter(({ text }) => text !== '');
      },
    };
  };
}

const IMAGE_URL = /^data:image\/\w+;base64,[\w+/=]*$/;
const ZERO_WIDTH_SPACE = '\u200b';

/** A server turns any occurrence of a control token's name into that token. An invisible character inside the name prevents that. */
export function withBrokenNames(value: unknown, names: readonly string[]): unknown {
  const pattern = new RegExp(`(?=${anyOf(names)}).`, 'gs');
  const copy = (item: unknown): unknown => {
    if (typeof item === 'string') return IMAGE_URL.test(item) ? item : item.replaceAll(pattern, `$&${ZERO_WIDTH_SPACE}`);
    if (Array.isArray(item)) return item.map(copy);
    if (!isRecord(item)) return item;
    return Object.fromEntries(Object.entries(item).map(([key, inner]) => [copy(key), copy(inner)]));
  };
  return copy(value);
}
