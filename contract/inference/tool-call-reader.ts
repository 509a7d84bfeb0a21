import { overlap } from './reasoning-text.ts';
import { CALL_OPEN } from './tool-text.ts';

/** A parsed piece of a completion's text. */
export type AnswerPart =
  | { readonly type: 'thought'; readonly text: string }
  | { readonly type: 'content'; readonly text: string }
  | { readonly type: 'call'; readonly index: number; readonly name: string }
  | { readonly type: 'arguments'; readonly index: number; readonly text: string };

const MARK = CALL_OPEN.trimEnd();
/** A call's head is its text between the opening mark and the arguments. Its tail is the text after the arguments. */
const HEAD = /^\s*\{\s*"name":\s*("(?:[^"\\\p{Cc}]|\\["\\/bfnrt]|\\u[\da-fA-F]{4}){1,200}")\s*,\s*"arguments":\s*/u;
const TAIL = /^\s*\}\s*<\/tool_call>\s*/;
const HEAD_START = '{"name":"';
const HEAD_END = ',"arguments":';
/** The maximum length of a call's head or tail. Longer text is not treated as one. */
const MAX_BUFFERED_LENGTH = 400;

/**
 * Finds tool calls (tool-text.ts) in streamed text. The joined parts do not depend on how the text was split. Text that
 * only resembles a call stays text.
 */
export class ToolCallReader {
  #state: 'text' | 'head' | 'arguments' | 'tail' = 'text';
  #buffer = '';
  #calls = 0;
  #depth = 0;
  #inString = false;
  #escaped = false;
  /** Whether content came before the buffered text. */
  #hasText = false;
  /** Whether only whitespace, which is not content, has followed the last call. */
  #isAfterCall = false;

  /** The number of calls whose arguments are complete. */
  complete = 0;

  push(text: string): AnswerPart[] {
    this.#buffer += text;
    const parts: AnswerPart[] = [];
    while (this.#step(parts));
    return parts;
  }

  /** Flushes the buffer at the end. The start of a call that the token limit cut off is dropped. */
  end(): AnswerPart[] {
    const buffered = this.#buffer;
    this.#buffer = '';
    if (this.#state === 'text') {
      // Only line breaks separate and follow calls. A single `<` after other text is content; any other partial marker is a cut call.
      const isCut = buffered.length > 1 || !this.#hasText;
      return isCut || this.#calls > 0 ? [] : content(buffered);
    }
    return this.#state === 'head' && this.#calls === 0 && !couldBeHead(buffered) ? content(MARK + buffered) : [];
  }

  /** Returns true if the buffer may contain further parts. */
  #step(parts: AnswerPart[]): boolean {
    if (this.#buffer === '') return false;
    if (this.#state === 'text') return this.#readText(parts);
    if (this.#state === 'head') return this.#readHead(parts);
    if (this.#state === 'arguments') return this.#readArguments(parts);
    return this.#readTail(parts);
  }

  #readText(parts: AnswerPart[]): boolean {
    const at = this.#buffer.indexOf(MARK);
    const settled = at >= 0 ? at : this.#buffer.length - overlap(this.#buffer, MARK);
    const released = this.#buffer.slice(0, settled);
    const text = this.#isAfterCall ? released.trimStart() : released;
    if (text !== '') {
      this.#isAfterCall = false;
      parts.push({ type: 'content', text });
      this.#hasText = true;
    }
    this.#buffer = this.#buffer.slice(at >= 0 ? at + MARK.length : settled);
    if (at >= 0) this.#state = 'head';
    return at >= 0;
  }

  #readHead(parts: AnswerPart[]): boolean {
    const head = HEAD.exec(this.#buffer);
    const name = head?.[1];
    if (head === null || name === undefined) {
      if (this.#buffer.length < MAX_BUFFERED_LENGTH) return false;
      parts.push({ type: 'content', text: MARK });
      this.#state = 'text';
      return true;
    }
    // The pattern consumes all spaces after the colon, and more may follow.
    if (head[0].length === this.#buffer.length) return false;
    this.#buffer = this.#buffer.slice(head[0].length);
    parts.push({ type: 'call', index: this.#calls, name: JSON.parse(name) as string });
    this.#calls += 1;
    this.#depth = 0;
    this.#inString = false;
    this.#state = 'arguments';
    return true;
  }

  #readArguments(parts: AnswerPart[]): boolean {
    let end = 0;
    let isComplete = false;
    for (const char of this.#buffer) {
      // A closing brace at depth 0 ends the call around a bare value.
      if (!this.#inString && this.#depth === 0 && char === '}') {
        isComplete = true;
        break;
      }
      end += char.length;
      if (this.#escaped) this.#escaped = false;
      else if (this.#inString) {
        if (char === '\\') this.#escaped = true;
        else if (char === '"') this.#inString = false;
      } else if (char === '"') this.#inString = true;
      else if (char === '{' || char === '[') this.#depth += 1;
      else if (char === '}' || char === ']') {
        this.#depth -= 1;
        isComplete = this.#depth === 0;
        if (isComplete) break;
      }
    }
    const text = this.#buffer.slice(0, end);
    if (text !== '') parts.push({ type: 'arguments', index: this.#calls - 1, text });
    this.#buffer = this.#buffer.slice(end);
    if (isComplete) {
      this.complete += 1;
      this.#state = 'tail';
    }
    return isComplete;
  }

  #readTail(parts: AnswerPart[]): boolean {
    const tail = TAIL.exec(this.#buffer);
    if (tail === null) {
      if (this.#buffer.length < MAX_BUFFERED_LENGTH) return false;
      parts.push({ type: 'content', text: this.#buffer });
      this.#buffer = '';
    } else {
      this.#buffer = this.#buffer.slice(tail[0].length);
      this.#isAfterCall = true;
    }
    this.#state = 'text';
    return true;
  }
}

function content(text: string): AnswerPart[] {
  return text === '' ? [] : [{ type: 'content', text }];
}

/** Whether further text could complete this to the head of a call. */
function couldBeHead(buffered: string): boolean {
  const start = buffered.replaceAll(/\s/g, '');
  if (HEAD_START.startsWith(start)) return true;
  const afterName = /^\{"name":"(?:[^"\\]|\\.)*(?:"(.*))?$/s.exec(start);
  return afterName !== null && HEAD_END.startsWith(afterName[1] ?? '');
}
