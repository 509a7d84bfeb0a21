import { matchAt, nestedScriptAt, nestedWord } from './nested-shell.ts';
import { fillPlaceholders } from './placeholders.ts';

/**
 * Placeholders in shell text. A value is never written into the script: the placeholder becomes a reference to an environment variable,
 * quoted to suit its position. The shell does not parse the result of an expansion, so the value stays data whatever it contains.
 */

/**
 * Returns the variable that holds a placeholder's value, or undefined to leave the text as it is. Bash evaluates the contents of a variable
 * in arithmetic as code, so with `isArithmetic` the variable must hold an integer or something that is a syntax error.
 */
export type VariableOf = (written: string, isArithmetic: boolean) => string | undefined;

/** `test` is Bash's `[[ … ]]`, `subscript` its `a[…]` and `$[…]`, and `offset` its `${a:…}`. */
type Context =
  | 'plain'
  | 'subshell'
  | 'backtick'
  | 'test'
  | 'double'
  | 'single'
  | 'ansi'
  | 'arithmetic'
  | 'subscript'
  | 'offset'
  | 'heredoc';

const REFERENCE: Readonly<Record<Context, (name: string) => string>> = {
  plain: (name) => `"\${${name}}"`,
  subshell: (name) => `"\${${name}}"`,
  backtick: (name) => `"\${${name}}"`,
  test: (name) => `"\${${name}}"`,
  double: (name) => `\${${name}}`,
  heredoc: (name) => `\${${name}}`,
  arithmetic: (name) => `\${${name}}`,
  subscript: (name) => `\${${name}}`,
  offset: (name) => `\${${name}}`,
  single: (name) => `'"\${${name}}"'`,
  ansi: (name) => `'"\${${name}}"$'`,
};

const CLOSER: Readonly<Partial<Record<Context, string>>> = {
  subshell: ')',
  arithmetic: ')',
  subscript: ']',
  offset: '}',
  backtick: '`',
  double: '"',
  single: "'",
  ansi: "'",
};
const COMMAND_CONTEXTS: ReadonlySet<Context> = new Set<Context>(['plain', 'subshell', 'backtick']);
const QUOTE_CONTEXTS: ReadonlySet<Context> = new Set<Context>(['double', 'single', 'ansi']);
const ARITHMETIC_CONTEXTS: ReadonlySet<Context> = new Set<Context>(['arithmetic', 'subscript', 'offset']);
/** The bracket that nests in an arithmetic context. */
const OPENER: Readonly<Partial<Record<Context, string>>> = { arithmetic: '(', subscript: '[', offset: '{' };
/** Each level quotes the one inside it again, which multiplies its length. */
const MAX_NESTED_SHELLS = 3;

const WORD_START = /(?<![^\s;&|(`])/y;
const TEST_START = /\[\[\s/y;
const TEST_END = /(?<=[\s)])\]\]/y;
const AFTER_COMPARISON = /(?<=\s-(?:eq|ne|[lg][te])\s{1,80}\S{0,80})/y;
const BEFORE_COMPARISON = /\S{0,80}\s{1,80}-(?:eq|ne|[lg][te])\s/y;
const OFFSET = /\$\{(?:\w+|[@*])(?:\[[@*]\])?:(?![-=?+])/y;
const ELEMENT = /\$\{[#!]?(\w+)\[/y;
const ASSIGNED_ELEMENT = /(\w+)\[(?=[^\]\n]{1,400}\]\+?=)/y;
const ASSOCIATIVE = /\b(?:declare|local|typeset|readonly) +-[a-z]*A([^\n;]*)/g;
const PLACEHOLDER = /\{([^{}\n]{1,200})\}/y;
const HEREDOC = /<<(-?)[ \t]*((?:[^\s;&|<>()'"\\]|\\.|'[^'\n]*'|"[^"\n]*")+)/y;

interface Heredoc {
  readonly delimiter: string;
  readonly stripsTabs: boolean;
  readonly isQuoted: boolean;
}

interface Opened {
  readonly contexts: Context[];
  readonly length: number;
}

/** The contexts that the text at this position opens, and the length of that text. */
function contextsOpenedAt(script: string, at: number, context: Context): Opened | null {
  const starts = (text: string): boolean => script.startsWith(text, at);
  if (starts('$((')) return { contexts: ['arithmetic', 'arithmetic'], length: 3 };
  if (starts('$(')) return { contexts: ['subshell'], length: 2 };
  if (starts('`')) return { contexts: ['backtick'], length: 1 };
  if (script[at] === OPENER[context]) return { contexts: [context], length: 1 };
  if (!COMMAND_CONTEXTS.has(context) && context !== 'test') return null;
  if (starts("$'")) return { contexts: ['ansi'], length: 2 };
  if (starts('"')) return { contexts: ['double'], length: 1 };
  if (starts("'")) return { contexts: ['single'], length: 1 };
  if (context === 'test') return null;
  if (starts('((')) return { contexts: ['arithmetic', 'arithmetic'], length: 2 };
  return starts('(') ? { contexts: ['subshell'], length: 1 } : null;
}

/** Recognises the other places where Bash evaluates arithmetic. The key of an associative array is text. */
function bashContextsOpenedAt(script: string, at: number, context: Context, associative: ReadonlySet<string>): Opened | null {
  const startsWord = COMMAND_CONTEXTS.has(context) && matchAt(WORD_START, script, at) !== null;
  if (script.startsWith('$[', at)) return { contexts: ['subscript'], length: 2 };
  if (startsWord && matchAt(TEST_START, script, at) !== null) return { contexts: ['test'], length: 2 };
  const [offset] = matchAt(OFFSET, script, at) ?? [];
  if (offset !== undefined) return { contexts: ['offset'], length: offset.length };
  const [element, array = ''] = matchAt(ELEMENT, script, at) ?? (startsWord ? matchAt(ASSIGNED_ELEMENT, script, at) : null) ?? [];
  if (element === undefined || associative.has(array)) return null;
  return { contexts: element.startsWith('$') && context === 'offset' ? ['offset', 'subscript'] : ['subscript'], length: element.length };
}

/** Replaces the placeholders of a script by references to variables. */
export function fillScript(script: string, variableOf: VariableOf): string {
  const associative = new Set(Array.from(script.matchAll(ASSOCIATIVE), ([, names = '']) => names.split(/\W+/)).flat());
  return fill(script, { variableOf, associative, depth: 0 }, 'plain');
}

interface Scope {
  readonly variableOf: VariableOf;
  /** The names of the script's associative arrays. */
  readonly associative: ReadonlySet<string>;
  /** The number of shells around this one. */
  readonly depth: number;
}

function fill(script: string, scope: Scope, outermost: Context): string {
  const { variableOf, associative, depth } = scope;
  const stack: Context[] = [];
  const pending: (Heredoc & { readonly outputIndex: number })[] = [];
  const output: string[] = [];
  let at = 0;
  const copy = (length: number): void => {
    output.push(script.slice(at, at + length));
    at += length;
  };

  function isArithmetic(context: Context, length: number): boolean {
    if ((QUOTE_CONTEXTS.has(context) ? stack.at(-2) : context) !== 'test') return ARITHMETIC_CONTEXTS.has(context);
    return matchAt(AFTER_COMPARISON, script, at) !== null || matchAt(BEFORE_COMPARISON, script, at + length) !== null;
  }

  function consumePlaceholder(context: Context): boolean {
    const [whole, written] = (script[at - 1] === '$' ? null : matchAt(PLACEHOLDER, script, at)) ?? [];
    if (whole === undefined || written === undefined) return false;
    const variable = variableOf(written, isArithmetic(context, whole.length));
    if (variable === undefined) return false;
    output.push(REFERENCE[context](variable));
    at += whole.length;
    return true;
  }

  function consumeHeredocBodies(): void {
    for (const { outputIndex, ...heredoc } of pending.splice(0)) {
      const { body, length } = readHeredoc(script.slice(at), heredoc);
      const filled = heredoc.isQuoted ? fillQuotedHeredoc(body, variableOf) : fill(body, scope, 'heredoc');
      if (heredoc.isQuoted && filled !== body) output[outputIndex] = `<<${heredoc.stripsTabs ? '-' : ''}${heredoc.delimiter}`;
      output.push(filled);
      at += body.length;
      copy(length - body.length);
    }
  }

  /** A nested shell parses its script again, so it must be the one that expands the references. */
  function consumeNestedShell(): boolean {
    const nested = depth < MAX_NESTED_SHELLS && matchAt(WORD_START, script, at) !== null ? nestedScriptAt(script, at) : null;
    // Backticks change the meaning of a backslash.
    if (nested === null || (stack.includes('backtick') && /[\\`]/.test(script.slice(at, nested.end)))) return false;
    const inner = { ...scope, depth: depth + 1 };
    const text = fill(nested.text, inner, 'plain');
    if (text === nested.text) return false;
    copy(nested.start - at);
    output.push(nestedWord({ text, expansions: nested.expansions.map((expansion) => fill(expansion, inner, 'heredoc')) }));
    at = nested.end;
    return true;
  }

  /** Handles comments, here-documents and nested shells, which exist only where commands do. */
  function consumeCommandSyntax(): boolean {
    const [operator, dash, word] = (script[at - 1] === '<' ? null : matchAt(HEREDOC, script, at)) ?? [];
    if (operator !== undefined && word !== undefined) {
      const delimiter = word.replaceAll(/['"\\]/g, '');
      pending.push({ delimiter, stripsTabs: dash === '-', isQuoted: delimiter !== word, outputIndex: output.length });
      copy(operator.length);
    } else if (script[at] === '#' && /^[\s;&|(]?$/.test(script[at - 1] ?? '')) {
      const end = script.indexOf('\n', at);
      copy((end < 0 ? script.length : end) - at);
    } else if (script[at] === '\n') {
      copy(1);
      consumeHeredocBodies();
    } else return consumeNestedShell();
    return true;
  }

  while (at < script.length) {
    const context = stack.at(-1) ?? outermost;
    if (consumePlaceholder(context)) continue;
    if (script[at] === '\\' && context !== 'single') copy(2);
    else if (script[at] === CLOSER[context] || (context === 'test' && matchAt(TEST_END, script, at) !== null)) {
      stack.pop();
      copy(1);
    } else if (context === 'single' || context === 'ansi') copy(1);
    else if (!(COMMAND_CONTEXTS.has(context) && consumeCommandSyntax())) {
      const { contexts, length } = contextsOpenedAt(script, at, context) ??
        bashContextsOpenedAt(script, at, context, associative) ?? { contexts: [], length: 1 };
      stack.push(...contexts);
      copy(length);
    }
  }
  return output.join('');
}

/** The body at the start of `text`, and its length including the line of the delimiter. */
function readHeredoc(text: string, { delimiter, stripsTabs }: Heredoc): { body: string; length: number } {
  for (let start = 0; start < text.length;) {
    const end = text.indexOf('\n', start) + 1 || text.length;
    const line = text.slice(start, end).replace(/\n$/, '');
    if ((stripsTabs ? line.replace(/^\t+/, '') : line) === delimiter) return { body: text.slice(0, start), length: end };
    start = end;
  }
  return { body: text, length: text.length };
}

/** A quoted here-document expands nothing. If it has placeholders, this returns the equivalent body of an unquoted one. */
function fillQuotedHeredoc(body: string, variableOf: VariableOf): string {
  const escaped = body.replaceAll(/[\\$`]/g, '\\$&');
  const filled = fillPlaceholders(escaped, (written) => {
    const variable = variableOf(written, false);
    return variable === undefined ? undefined : REFERENCE.heredoc(variable);
  });
  return filled === escaped ? body : filled;
}
