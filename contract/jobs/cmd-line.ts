import { fillPlaceholders, placeholdersIn } from './placeholders.ts';
import type { Run } from './process-fields.ts';

/**
 * Commands that cmd.exe reads: its own, and batch files. A value with special characters is never written into the line. It becomes a
 * reference to a variable, within quotes. cmd.exe expands references in one pass, and then takes every character between quotes as text,
 * except a quote and a line break. The line thus gains no quote of its own.
 */

/** Set for a command that has a value which a batch file could run. Only the agent can tell whether a name without an extension is one. */
export const CMD_HAS_SPECIAL = 'CORPGRID_CMD_SPECIAL';

export const CMD_FIX = 'start the program directly, or let it read the value from a variable, such as CORPGRID_FILE or one of --env';

const CMD = /(^|[\\/])cmd(\.exe)?$/i;
const BATCH_FILE = /\.(bat|cmd)$/i;
/** /c, its synonyms, and the switches that are written together with it. The command may follow without a space. */
const RUN_SWITCH = /^((?:\/\w(?::\w+)?)*?\/[ckr])(.*)$/is;
const PLAIN = /^[\p{L}\p{M}\p{N}#$*+\-./:?@\\_]*$/u;
/** These commands may parse the expanded text again. So may a batch file, with `call`, %~1 or delayed expansion. */
const SECOND_PASS = /(?<![^\s&|(@"\\])(call|for|cmd(\.exe)?|start|%comspec%)(?![^\s/"])|(?<!\|)\|(?!\|)|\.(bat|cmd)\b/i;
/** cmd.exe reads 8,191 characters, including its own path and the quotes. */
const MAX_LINE_LENGTH = 7900;
/** Stands for a value. No job spec contains this character. */
const VALUE_MARKER = '\0';
/** A word, or else one separator. */
const TOKEN = /(?:"[^"]*"?|\^.?|[^\s"^&|<>()])+|./gs;

/** Whether the command starts cmd.exe or a batch file. */
export const isForCmd = (argv: readonly string[]): boolean => splitCmd(argv) !== null || BATCH_FILE.test(argv[0] ?? '');

/** Whether a job for these systems stays off Windows. Shell text is for /bin/sh, and scripts for Slurm may end in .cmd too. */
export const isForUnix = (run: Run, os: readonly string[]): boolean =>
  typeof run === 'string' || (/\.cmd$/i.test(run[0] ?? '') && os.some((system) => system !== 'win32'));

/** Splits a call of cmd.exe into the program with its switches, and the command. Null for any other program. */
export function splitCmd(argv: readonly string[]): { readonly head: string[]; readonly words: string[] } | null {
  const at = CMD.test(argv[0] ?? '') ? argv.findIndex((word, n) => n > 0 && RUN_SWITCH.test(word)) : -1;
  if (at < 0) return null;
  const [, switches = '', rest = ''] = RUN_SWITCH.exec(argv[at] ?? '') ?? [];
  return { head: [...argv.slice(0, at), switches], words: [...(rest === '' ? [] : [rest]), ...argv.slice(at + 1)] };
}

/** Whether one of several words gets quotes. A single word is the command's text, and gets none. */
export const needsQuotes = (word: string): boolean => !/^[^\s"]+$/.test(word);

/** The variables of one line, and the first reason to refuse it. */
class Line {
  readonly env: Record<string, string> = {};
  refusal: string | undefined;

  refer(text: string): string {
    const name = `CORPGRID_CMD_${Object.keys(this.env).length}`;
    this.env[name] = text;
    return `%${name}%`;
  }

  refuse(value: string, why: string): void {
    this.refusal ??= `${JSON.stringify(value.slice(0, 100).toWellFormed())} cannot pass through cmd.exe, because it ${why}`;
  }
}

/** Takes one of `values` for each marker of the word. `quoted`: the agent puts quotes around the word. */
function fillWord(line: Line, word: string, values: string[], place: 'argument' | 'echo' | 'quoted'): string {
  const parts = word.split(VALUE_MARKER);
  let quotes = 0;
  const own = values.splice(0, parts.length - 1).map((value, n) => {
    quotes += (parts[n] ?? '').replaceAll('^"', '').split('"').length - 1;
    return { value, isBare: quotes % 2 === 0 };
  });
  // The quotes go around the whole word: in dir\"a b", a program would take the first one for text.
  const wraps =
    place === 'argument' && own.some(({ value, isBare }) => isBare && (!PLAIN.test(value) || (word === VALUE_MARKER && value === '')));
  const [start = '', ...rests] = wraps ? parts.map((part) => part.replaceAll(/\^(.)|"/g, '$1')) : parts;
  const filled = own.map(({ value, isBare }, n) => {
    const rest = rests[n] ?? '';
    const isLast = n === own.length - 1 && (wraps || (place === 'quoted' && rest === ''));
    if (/"|[^\P{Cc}\t]/u.test(value)) line.refuse(value, 'has a quote, a line break or another control character');
    if (place !== 'echo' && (rest.startsWith('"') ? value : isLast ? value + rest : '').endsWith('\\'))
      line.refuse(value, 'would end in a backslash before a quote');
    // echo would print quotes. A final digit could name a stream.
    const text = place === 'echo' && isBare ? value.replaceAll(/[\^&|<>()]|\d$/g, '^$&') : value;
    return (PLAIN.test(value) ? value : line.refer(text)) + rest;
  });
  const quote = wraps ? line.refer('"') : '';
  return quote + start + filled.join('') + quote;
}

function fillWords(line: Line, words: readonly string[], values: string[]): string[] {
  let previous = '&';
  let isEcho = false;
  return words.map((word) => {
    if (words.length > 1 && needsQuotes(word)) return fillWord(line, (previous = word), values, 'quoted');
    return word.replaceAll(TOKEN, (token, at: number) => {
      if (/^\s$/.test(token)) return token;
      const filled = fillWord(line, token, values, isEcho && !/^[<>]$/.test(previous) ? 'echo' : 'argument');
      if (/^[&|]$/.test(token) || (previous === ')' && /^else$/i.test(token))) isEcho = false;
      else isEcho ||= /^([&|(]|do|else)$/i.test(previous) && /^@?echo(?![-\w]|\.\w)/i.test(token);
      previous = token;
      // In `echo 1>file` and `echo a,1>file` the digit would name a stream.
      const isRedirected = token.endsWith(VALUE_MARKER) && /[<>]/.test(word[at + token.length] ?? '');
      return isRedirected ? filled.replace(/(?<=^|[,;=])\d$/, '^$&') : filled;
    });
  });
}

type CmdCommand = Pick<Line, 'env' | 'refusal'> & { readonly argv: string[] };

/** Fills in the placeholders of a command that starts cmd.exe or a batch file. Null for any other command. */
export function fillCmd(templates: readonly string[], valueOf: (written: string) => string | undefined): CmdCommand | null {
  const fill = (template: string): string => fillPlaceholders(template, valueOf);
  const program = fill(templates[0] ?? '');
  const call = splitCmd(templates.with(0, program));
  if (call === null && !BATCH_FILE.test(program)) return null;
  const { head = ['cmd', '/d', '/v:off', '/c'], words = templates } = call ?? {};
  const line = new Line();
  const texts = words.map(fill);
  // All arguments of a batch file are data, like those of any program.
  const values = call === null ? texts : words.flatMap(placeholdersIn).flatMap((written) => valueOf(written) ?? []);
  const isParsedTwice =
    call === null ||
    SECOND_PASS.test(words.join(' ')) ||
    texts.some((text) => BATCH_FILE.test(text)) ||
    head.slice(1).some((word) => /\/v(?!:off)/i.test(word));
  const special = values.find((value) => /[%!^&|<>]/.test(value));
  if (special !== undefined && isParsedTwice)
    line.refuse(special, 'has one of %!^&|<>, and the command has a batch file, a pipe, call, for, start, cmd or /v');
  const marked = words.map((word) => fillPlaceholders(word, (written) => (valueOf(written) === undefined ? undefined : VALUE_MARKER)));
  // A YAML block ends in a line break.
  const filled =
    call === null
      ? texts.with(0, program.replaceAll('/', '\\')).map((text) => fillWord(line, VALUE_MARKER, [text], 'argument'))
      : fillWords(line, marked.length === 1 ? marked.map((text) => text.replace(/\r?\n$/, '')) : marked, values);
  if (filled.some((word) => /[\r\n]/.test(word))) line.refusal ??= 'cmd.exe reads only one line: join the commands with &&';
  // Each word may get two quotes and a space.
  if (texts.join('"" ').length > MAX_LINE_LENGTH) line.refusal ??= `cmd.exe reads at most ${MAX_LINE_LENGTH} characters`;
  if (special !== undefined) line.env[CMD_HAS_SPECIAL] = '1';
  return { argv: [...head, ...filled], env: line.env, refusal: line.refusal };
}
