import { fillPlaceholders } from './placeholders.ts';

/**
 * Placeholders in shell text. A value is never written into the script: the placeholder becomes a reference to an environment variable,
 * quoted to suit its position. The shell does not parse the result of an expansion, so the value stays data whatever it contains.
 */

const SHELLS: ReadonlySet<string> = new Set(['sh', 'bash', 'dash', 'ash', 'ksh', 'mksh', 'zsh']);
/** Shell options that are followed by an argument. */
const TAKES_ARGUMENT = /^([-+][A-Za-z]*[oO]|--rcfile|--init-file)$/;

/** The positions of the arguments that a shell runs as scripts, also behind wrappers as in `timeout 5 bash -ec SCRIPT`. */
export function scriptPositions(argv: readonly string[]): ReadonlySet<number> {
  const positions = new Set<number>();
  for (const [start, word] of argv.entries()) {
    if (!SHELLS.has(word.slice(word.lastIndexOf('/') + 1))) continue;
    let hasScript = false;
    let at = start + 1;
    for (let option = argv[at]; option !== undefined && /^[-+][A-Za-z-]*$/.test(option); option = argv[at]) {
      hasScript ||= /^-[A-Za-z]*c/.test(option);
      at += TAKES_ARGUMENT.test(option) ? 2 : 1;
    }
    if (hasScript && at < argv.length) positions.add(at);
  }
  return positions;
}

/**
 * Returns the variable that holds a placeholder's value, or undefined to leave the text as it is. Bash evaluates the contents of a variable
 * in arithmetic as code, so with `isArithmetic` the variable must hold an integer or something that is a syntax error.
 */
export type VariableOf = (written: string, isArithmetic: boolean) => string | undefined;

type Context = 'plain' | 'subshell' | 'backtick' | 'double' | 'single' | 'ansi' | 'arithmetic' | 'heredoc';

const REFERENCE: Readonly<Record<Context, (name: string) => string>> = {
  plain: (name) => `"\${${name}}"`,
  subshell: (name) => `"\${${name}}"`,
  backtick: (name) => `"\${${name}}"`,
  double: (name) => `\${${name}}`,
  heredoc: (name) => `\${${name}}`,
  arithmetic: (name) => `\${${name}}`,
  single: (name) => `'"\${${name}}"'`,
  ansi: (name) => `'"\${${name}}"$'`,
};

const CLOSER: Readonly<Partial<Record<Context, string>>> = {
  subshell: ')',
  arithmetic: ')',
  backtick: '`',
  double: '"',
  single: "'",
  ansi: "'",
};
const IS_COMMAND: ReadonlySet<Context> = new Set<Context>(['plain', 'subshell', 'backtick']);
const PLACEHOLDER = /\{([^{}\n]{1,200})\}/y;
const HEREDOC = /<<(-?)[ \t]*((?:[^\s;&|<>()'"\\]|\\.|'[^'\n]*'|"[^"\n]*")+)/y;

interface Heredoc {
  readonly delimiter: string;
  readonly stripsTabs: boolean;
  readonly isQuoted: boolean;
}

function matchAt(pattern: RegExp, text: string, at: number): RegExpExecArray | null {
  pattern.lastIndex = at;
  return pattern.exec(text);
}

/** The contexts that the text at this position opens, and the length of that text. */
function opened(script: string, at: number, context: Context): { contexts: Context[]; length: number } | null {
  const isCommand = IS_COMMAND.has(context);
  const starts = (text: string): boolean => script.startsWith(text, at);
  if (starts('$((')) return { contexts: ['arithmetic', 'arithmetic'], length: 3 };
  if (starts('$(')) return { contexts: ['subshell'], length: 2 };
  if (starts('`')) return { contexts: ['backtick'], length: 1 };
  if (context === 'arithmetic' && starts('(')) return { contexts: ['arithmetic'], length: 1 };
  if (!isCommand) return null;
  if (starts('((')) return { contexts: ['arithmetic', 'arithmetic'], length: 2 };
  if (starts("$'")) return { contexts: ['ansi'], length: 2 };
  if (starts('(')) return { contexts: ['subshell'], length: 1 };
  if (starts('"')) return { contexts: ['double'], length: 1 };
  return starts("'") ? { contexts: ['single'], length: 1 } : null;
}

/** Replaces the placeholders of a script by references to variables. */
export function fillScript(script: string, variableOf: VariableOf, outermost: Context = 'plain'): string {
  const stack: Context[] = [];
  const pending: (Heredoc & { readonly outputIndex: number })[] = [];
  const output: string[] = [];
  let at = 0;
  const copy = (length: number): void => {
    output.push(script.slice(at, at + length));
    at += length;
  };

  function placeholder(context: Context): boolean {
    const [whole, written] = (script[at - 1] === '$' ? null : matchAt(PLACEHOLDER, script, at)) ?? [];
    const variable = written === undefined ? undefined : variableOf(written, context === 'arithmetic');
    if (whole === undefined || variable === undefined) return false;
    output.push(REFERENCE[context](variable));
    at += whole.length;
    return true;
  }

  function heredocBodies(): void {
    for (const { outputIndex, ...heredoc } of pending.splice(0)) {
      const { body, length } = readHeredoc(script.slice(at), heredoc);
      const filled = heredoc.isQuoted ? fillQuotedHeredoc(body, variableOf) : fillScript(body, variableOf, 'heredoc');
      if (heredoc.isQuoted && filled !== body) output[outputIndex] = `<<${heredoc.stripsTabs ? '-' : ''}${heredoc.delimiter}`;
      output.push(filled);
      at += body.length;
      copy(length - body.length);
    }
  }

  /** Handles comments and here-documents, which exist only where commands do. */
  function commandSyntax(): boolean {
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
      heredocBodies();
    } else return false;
    return true;
  }

  while (at < script.length) {
    const context = stack.at(-1) ?? outermost;
    if (placeholder(context)) continue;
    if (script[at] === '\\' && context !== 'single') copy(2);
    else if (script[at] === CLOSER[context]) {
      stack.pop();
      copy(1);
    } else if (context === 'single' || context === 'ansi') copy(1);
    else if (!(IS_COMMAND.has(context) && commandSyntax())) {
      const { contexts, length } = opened(script, at, context) ?? { contexts: [], length: 1 };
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
