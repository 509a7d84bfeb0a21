/** Finds the scripts that a command passes to a shell: among its arguments, or in shell text such as `xargs sh -c '…'`. */

const SHELLS: ReadonlySet<string> = new Set(['sh', 'bash', 'dash', 'ash', 'ksh', 'mksh', 'zsh']);
/** Shell options that are followed by an argument. */
const TAKES_ARGUMENT = /^([-+][A-Za-z]*[oO]|--rcfile|--init-file)$/;

export function isShell(word: string): boolean {
  return SHELLS.has(word.slice(word.lastIndexOf('/') + 1));
}

/** The positions of the arguments that a shell runs as scripts, also behind wrappers as in `timeout 5 bash -ec SCRIPT`. */
export function scriptPositions(argv: readonly string[]): ReadonlySet<number> {
  const positions = new Set<number>();
  for (const [start, word] of argv.entries()) {
    if (!isShell(word)) continue;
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

export function matchAt(pattern: RegExp, text: string, at: number): RegExpExecArray | null {
  pattern.lastIndex = at;
  return pattern.exec(text);
}

/** Stands for an expansion of the outer shell in a nested script. No job spec contains this character. */
const EXPANDED = '\0';

const PLAIN_WORD = /([\w+./-]+)(?:[ \t]|\\\n)+/y;
const MAX_OPTION_WORDS = 16;
const WORD_END = /[\s;&|<>)]|$/y;
const PLACEHOLDER = /\{[^{}\n'"\\$`]{1,200}\}/y;
/** Expansions whose end is evident. */
const EXPANSION = /\$(?:[A-Za-z_]\w*|[\d@*#?$!-]|\{[^{}]*\}|\(\([^()]*\)\)|\([^()]*\))/y;
const OTHER_EXPANSION = /\$[({[]|`/y;

export interface NestedScript {
  /** Where its word starts and ends in the outer script. */
  readonly start: number;
  readonly end: number;
  /** The script as the inner shell receives it, with a marker for each of `expansions`. */
  readonly text: string;
  /** What the outer shell expands in the word, such as `$dir`. */
  readonly expansions: readonly string[];
}

/** The script of the shell command that starts at this position. Null if none does, or if its word has syntax that is not known here. */
export function nestedScriptAt(script: string, from: number): NestedScript | null {
  const words: string[] = [];
  let start = from;
  while (words.length < MAX_OPTION_WORDS) {
    const [whole, word] = matchAt(PLAIN_WORD, script, start) ?? [];
    if (whole === undefined || word === undefined) break;
    if (words.length === 0 && !isShell(word)) return null;
    words.push(word);
    start += whole.length;
  }
  return scriptPositions([...words, '']).has(words.length) ? readWord(script, start) : null;
}

function readWord(script: string, start: number): NestedScript | null {
  const expansions: string[] = [];
  let text = '';
  let quote: string | null = null;
  let at = start;
  const take = (length: number, meaning: string): void => {
    text += meaning;
    at += length;
  };

  /** Returns false at syntax that is not known here. */
  function expandable(): boolean {
    const character = script[at] ?? '';
    const next = script[at + 1] ?? '';
    const [expansion] = matchAt(EXPANSION, script, at) ?? [];
    if (expansion !== undefined) {
      expansions.push(expansion);
      take(expansion.length, EXPANDED);
    } else if (character === '\\' && (quote === null || '$`"\\\n'.includes(next))) take(2, next === '\n' ? '' : next);
    else if (matchAt(OTHER_EXPANSION, script, at) !== null || (quote === null && '$('.includes(character))) return false;
    else {
      const [literal = character] = matchAt(PLACEHOLDER, script, at) ?? [];
      take(literal.length, literal);
    }
    return true;
  }

  while (at < script.length) {
    if (quote === null && matchAt(WORD_END, script, at) !== null) break;
    const character = script.charAt(at);
    if (quote === null ? `'"`.includes(character) : character === quote) {
      quote = quote === null ? character : null;
      take(1, '');
    } else if (quote === "'") take(1, character);
    else if (!expandable()) return null;
  }
  return quote === null ? { start, end: at, text, expansions } : null;
}

/** The word of shell text that gives a nested shell this script. */
export function nestedWord({ text, expansions }: Pick<NestedScript, 'text' | 'expansions'>): string {
  const parts = text.split(EXPANDED).map((part) => `'${part.replaceAll("'", `'"'"'`)}'`);
  return parts.map((part, n) => (n === 0 ? part : `"${expansions[n - 1]}"${part}`)).join('');
}
