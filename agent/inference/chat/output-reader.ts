import { overlap, REASONING_CLOSE, REASONING_OPEN } from '#contract/inference/reasoning-text.ts';
import { CALL_ARGUMENTS, CALL_CLOSE, CALL_NAME, CALL_OPEN } from '#contract/inference/tool-text.ts';

import type { ReasoningState, Translator } from '../reasoning.ts';
import type { CallFormat } from './call-formats.ts';
import { anyOf, argumentsEnd, callPatterns, openingsOf, rawStringEnds, regExpOf, withName } from './call-patterns.ts';
import { elementReader } from './element-reader.ts';
import { type ArgumentReader, LiteralReader } from './literal-reader.ts';
import { ParameterReader, type TypesOf } from './parameter-reader.ts';
import { framingOf, type ReasoningFormat } from './reasoning-formats.ts';

/** A call's head is its text before the arguments. It begins with a trigger, the mark that tells a tool call from plain text. */
const MAX_HEAD_LENGTH = 1_000;
/** More whitespace than this is the start of the answer. */
const MAX_LEADING_SPACE = 64;

/** What a reply may contain, compiled once for all replies with the same tools. */
export class OutputSyntax {
  readonly reasoning: ReasoningFormat | undefined;
  /** The trigger that starts a call even within the reasoning. */
  readonly endsReasoning: string | undefined;
  readonly #tools: ReadonlyMap<string, TypesOf>;
  readonly #triggers = new Map<string, CallFormat>();
  readonly #heads = new Map<CallFormat, { readonly first: RegExp; readonly later: RegExp }>();
  readonly #marks: RegExp;
  readonly #prefixes = new Set<string>();
  readonly #longest: number;

  constructor(
    reasoning: ReasoningFormat | undefined,
    formats: readonly CallFormat[],
    tools: ReadonlyMap<string, TypesOf>,
    endsReasoning?: string,
  ) {
    this.endsReasoning = endsReasoning;
    this.reasoning = reasoning;
    this.#tools = tools;
    const names = [...tools.keys()];
    // The lookahead waits for the character after a name, because one name may be the start of another.
    const name = String.raw`(?:${anyOf(names)})(?=[^\w.-])`;
    const headOf = (pattern: string): string => regExpOf(pattern.slice(0, pattern.indexOf('$arguments')).trimEnd(), name);
    for (const format of formats) {
      const openings = openingsOf(format);
      for (const { trigger } of openings) for (const each of names) this.#triggers.set(withName(trigger, each), format);
      const first = new RegExp(`^(?:${openings.map(({ trigger, rest }) => headOf(trigger + rest)).join('|')})`);
      this.#heads.set(format, { first, later: new RegExp(callPatterns(format).map(headOf).join('|')) });
    }
    const marks = [...this.#triggers.keys(), ...framingOf(reasoning), ...(reasoning === undefined ? [] : [reasoning.open])];
    this.#marks = new RegExp(anyOf(marks));
    this.#longest = Math.max(0, ...marks.map(({ length }) => length));
    for (const mark of marks) for (let length = 1; length < mark.length; length++) this.#prefixes.add(mark.slice(0, length));
  }

  /** The first mark in the text, or else the position from which the text could still become one. */
  findMark(text: string, isFinal: boolean): { readonly at: number; readonly mark?: string } {
    let at = isFinal ? text.length : Math.max(0, text.length - this.#longest);
    while (at < text.length && !this.#prefixes.has(text.slice(at))) at += 1;
    const found = this.#marks.exec(text);
    return found !== null && found.index < at ? { at: found.index, mark: found[0] } : { at };
  }

  formatOf(trigger: string): CallFormat | undefined {
    return this.#triggers.get(trigger);
  }

  /** Finds the part of a call before its arguments. */
  findHead(format: CallFormat, which: 'first' | 'later', text: string): { name: string; end: number; reader: ArgumentReader } | null {
    const found = this.#heads.get(format)?.[which].exec(text);
    const name = found?.slice(1).find(Boolean);
    const typesOf = this.#tools.get(name ?? '');
    if (found == null || name === undefined || typesOf === undefined) return null;
    return { name, end: found.index + found[0].length, reader: argumentReader(format, typesOf) };
  }
}

function argumentReader(format: CallFormat, typesOf: TypesOf): ArgumentReader {
  const syntax = format.arguments;
  if (syntax?.type === 'python') return ParameterReader.forPython();
  if (syntax?.type === 'elements') return elementReader(syntax.prefix, typesOf);
  const rawEnds = rawStringEnds(format);
  if (syntax?.type !== 'tags') return new LiteralReader(syntax?.quote, rawEnds);
  return ParameterReader.forTags(syntax.parameter, argumentsEnd(format), typesOf, rawEnds);
}

type State =
  | { readonly in: 'text' | 'reasoning' }
  | { readonly in: 'first head' | 'later head'; readonly format: CallFormat }
  | { readonly in: 'arguments'; readonly format: CallFormat; readonly reader: ArgumentReader };

/** Converts a model's own reasoning marks and tool calls, in pieces of any size, to the forms of reasoning-text.ts and tool-text.ts. */
export class OutputReader implements Translator {
  readonly #syntax: OutputSyntax;
  #state: State;
  #buffered = '';
  #output: string;
  /** Whitespace at the start, which is dropped unless text follows it. Null once the answer has begun. */
  #space: string | null = '';

  /** @param place whether the prompt ends inside the reasoning */
  constructor(syntax: OutputSyntax, place: ReasoningState) {
    this.#syntax = syntax;
    this.#state = { in: place === 'open' ? 'reasoning' : 'text' };
    this.#output = place === 'open' ? REASONING_OPEN : '';
  }

  push(text: string): string {
    this.#buffered += text;
    return this.#read(false);
  }

  end(): string {
    const text = this.#read(true);
    const space = this.#space ?? '';
    this.#space = null;
    return text + space;
  }

  #read(isFinal: boolean): string {
    while (this.#buffered !== '' && this.#step(isFinal));
    const output = this.#output;
    this.#output = '';
    return output;
  }

  /** Returns false when it needs more input. */
  #step(isFinal: boolean): boolean {
    const state = this.#state;
    switch (state.in) {
      case 'text':
        return this.#readText(isFinal);
      case 'reasoning':
        return this.#readReasoning(isFinal);
      case 'arguments':
        return this.#readArguments(state.format, state.reader);
      default:
        return this.#readHead(state.format, state.in === 'first head');
    }
  }

  #take(length: number): string {
    const text = this.#buffered.slice(0, length);
    this.#buffered = this.#buffered.slice(length);
    return text;
  }

  #emit(text: string): void {
    const all = (this.#space ?? '') + text;
    const isSpace = this.#space !== null && all.length <= MAX_LEADING_SPACE && all.trim() === '';
    this.#space = isSpace ? all : null;
    if (!isSpace) this.#output += all;
  }

  #readText(isFinal: boolean): boolean {
    const { at, mark } = this.#syntax.findMark(this.#buffered, isFinal);
    this.#emit(this.#take(at));
    if (mark === undefined) return false;
    const format = this.#syntax.formatOf(mark);
    if (format !== undefined) {
      this.#state = { in: 'first head', format };
      return true;
    }
    this.#take(mark.length);
    if (mark !== this.#syntax.reasoning?.open) return true;
    // Within the answer, the mark is ordinary text.
    if (this.#space === null) this.#emit(mark);
    else {
      this.#space = '';
      this.#output += REASONING_OPEN;
      this.#state = { in: 'reasoning' };
    }
    return true;
  }

  #readReasoning(isFinal: boolean): boolean {
    const close = this.#syntax.reasoning?.close ?? REASONING_CLOSE;
    const ends = [close, this.#syntax.endsReasoning ?? close];
    const [at = -1] = ends
      .map((mark) => this.#buffered.indexOf(mark))
      .filter((index) => index >= 0)
      .toSorted((a, b) => a - b);
    const partial = isFinal ? 0 : Math.max(...[...ends, REASONING_CLOSE].map((mark) => overlap(this.#buffered, mark)));
    // The output ends reasoning with `</think>` for every model, so that text is altered where the reasoning only mentions it.
    this.#output += this.#take(at >= 0 ? at : this.#buffered.length - partial).replaceAll(REASONING_CLOSE, '</ think>');
    if (at < 0) return false;
    if (this.#buffered.startsWith(close)) this.#take(close.length);
    this.#output += REASONING_CLOSE;
    this.#state = { in: 'text' };
    return true;
  }

  /** The grammar allows only more calls after a call, so all other text there is the family's punctuation. */
  #readHead(format: CallFormat, isFirst: boolean): boolean {
    const head = this.#syntax.findHead(format, isFirst ? 'first' : 'later', this.#buffered);
    if (head === null) {
      if (this.#buffered.length <= MAX_HEAD_LENGTH) return false;
      const skipped = this.#take(1);
      if (!isFirst) return true;
      this.#emit(skipped);
      this.#state = { in: 'text' };
      return true;
    }
    this.#take(head.end);
    this.#space = null;
    this.#output += `${isFirst ? '' : '\n'}${CALL_OPEN}${CALL_NAME}${JSON.stringify(head.name)}${CALL_ARGUMENTS}`;
    this.#state = { in: 'arguments', format, reader: head.reader };
    return true;
  }

  #readArguments(format: CallFormat, reader: ArgumentReader): boolean {
    const { json, rest } = reader.push(this.#buffered);
    this.#output += rest === undefined ? json : json + CALL_CLOSE;
    this.#buffered = rest ?? '';
    if (rest !== undefined) this.#state = { in: 'later head', format };
    return rest !== undefined;
  }
}
