import { z } from 'zod';

import { type AnswerKinds, AnswerReader } from '#gateway/inference/answer-reader.ts';
import { Text } from '#gateway/inference/request/schema-parts.ts';
import type { AnswerPart } from '#contract/inference/tool-call-reader.ts';

/**
 * A custom tool takes free text instead of JSON. Chat templates know only functions, so the model sees a function with one string parameter,
 * `input`, and the client gets the value of that parameter.
 */

export function customParameters(regex: string | undefined): object {
  // Flags are valid only at the start of a pattern.
  const [flags = ''] = /^\(\?[is]+\)/.exec(regex ?? '') ?? [];
  const pattern = regex && `${flags}^(?:${regex.slice(flags.length)})$`;
  const input = { type: 'string', description: 'The complete input of the tool, as plain text.', ...(pattern && { pattern }) };
  return { type: 'object', properties: { input }, required: ['input'], additionalProperties: false };
}

/** The grammar of a custom tool's input. The model is shown it, and a regular expression is also enforced. */
export const InputGrammar = { syntax: z.string().max(40), definition: Text };

/** The tools that Codex offers unasked with a Lark grammar. It parses their input itself, and returns a syntax error to the model. */
export const CHECKED_BY_CLIENT = /(?:^|__)(?:apply_patch|exec|js_repl)$/;

export function describeCustomTool(description: string | null | undefined, grammar?: { syntax: string; definition: string }): string {
  const format = grammar === undefined ? '' : `The input must follow this ${grammar.syntax} grammar:\n${grammar.definition}`;
  return [description ?? '', format.toWellFormed()].filter((text) => text !== '').join('\n\n');
}

export function customArguments(input: string): string {
  return JSON.stringify({ input });
}

const HEAD = /^\s*\{\s*"input"\s*:\s*"/;
/** The characters and complete escapes at the start of a JSON string's rest. */
const COMPLETE = /^(?:[^"\\]+|\\u[\da-f]{4}|\\[^u])*/i;
const ESCAPE = /\\(?:u([\da-f]{4})|([^]))/gi;
const CONTROLS: Readonly<Record<string, string>> = { b: '\b', f: '\f', n: '\n', r: '\r', t: '\t' };

/** Extracts `input` from arguments that arrive in pieces. The joined result does not depend on where they were cut. */
class InputDecoder {
  #state: 'head' | 'string' | 'done' = 'head';
  #held = '';
  /** A high surrogate whose other half may follow. */
  #half = '';

  push(json: string): string {
    if (this.#state === 'done') return '';
    this.#held += json;
    if (this.#state === 'head') {
      const head = HEAD.exec(this.#held)?.[0];
      if (head === undefined) return '';
      this.#held = this.#held.slice(head.length);
      this.#state = 'string';
    }
    const complete = COMPLETE.exec(this.#held)?.[0] ?? '';
    this.#held = this.#held.slice(complete.length);
    if (this.#held.startsWith('"')) this.#state = 'done';
    const decoded = complete.replaceAll(ESCAPE, (_escape, hex: string | undefined, letter: string) =>
      hex === undefined ? (CONTROLS[letter] ?? letter) : String.fromCharCode(Number.parseInt(hex, 16)),
    );
    const text = this.#half + decoded;
    this.#half = /[\ud800-\udbff]/.test(text.slice(-1)) ? text.slice(-1) : '';
    return text.slice(0, text.length - this.#half.length);
  }

  /** An upstream server may not enforce the parameters. Complete arguments of another shape are then the input as they are. */
  end(): string {
    return this.#state === 'head' && this.#held.trimEnd().endsWith('}') ? this.#held : this.#half;
  }
}

export interface CallKinds extends AnswerKinds {
  /** The names of the custom tools, as the model knows them. */
  readonly customTools?: readonly string[] | undefined;
}

/** An `AnswerReader` whose `arguments` parts are the plain input if the call is to a custom tool. */
export class CallReader extends AnswerReader {
  readonly #customTools: ReadonlySet<string>;
  readonly #customCalls = new Set<number>();
  #open: { readonly index: number; readonly decoder: InputDecoder } | null = null;

  constructor(kinds: CallKinds) {
    super(kinds);
    this.#customTools = new Set(kinds.customTools);
  }

  isCustom(index: number): boolean {
    return this.#customCalls.has(index);
  }

  override push(text: string): AnswerPart[] {
    const parts = super.push(text);
    return this.#customTools.size === 0 ? parts : parts.flatMap((part) => this.#decode(part));
  }

  override end(): AnswerPart[] {
    return [...super.end().flatMap((part) => this.#decode(part)), ...this.#close()];
  }

  #decode(part: AnswerPart): AnswerPart[] {
    if (part.type === 'arguments') return this.#open === null ? [part] : inputPart(part.index, this.#open.decoder.push(part.text));
    const rest = this.#close();
    if (part.type === 'call' && this.#customTools.has(part.name)) {
      this.#customCalls.add(part.index);
      this.#open = { index: part.index, decoder: new InputDecoder() };
    }
    return [...rest, part];
  }

  #close(): AnswerPart[] {
    const open = this.#open;
    this.#open = null;
    return open === null ? [] : inputPart(open.index, open.decoder.end());
  }
}

function inputPart(index: number, text: string): AnswerPart[] {
  return text === '' ? [] : [{ type: 'arguments', index, text }];
}
