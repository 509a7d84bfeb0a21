/** The examples of a Markdown page, as steps that a test can replay. */

export interface Command {
  /** The name before the `$` of the prompt, or ''. */
  readonly machine: string;
  readonly command: string;
  readonly shown: readonly string[];
}

interface ExampleFile {
  readonly file: string;
  readonly text: string;
}

/** The commands of the page's `console` blocks, and the blocks that begin with a comment which names their file, in the page's order. */
export function stepsOf(markdown: string): (Command | ExampleFile)[] {
  return [...markdown.matchAll(/^```(\w*)\n([^]*?)^```/gm)].flatMap<Command | ExampleFile>(([, language, text = '']) => {
    if (language === 'console') return text.split(/^(?=[\w-]*\$ )/m).map(commandOf);
    const file = /^(?:#|\/\/) ([\w-]+\.\w+)\n/.exec(text)?.[1];
    return file === undefined ? [] : [{ file, text }];
  });
}

/** Pages are replayed through pipes, into which `up` prints no secret. */
const TERMINAL_ONLY = /^(open it|admin key): /;

function commandOf(text: string): Command {
  const parts = /^([\w-]*)\$ ((?:.*\\\n)*.*)\n([^]*)$/.exec(text);
  if (parts === null) throw new Error(`a console block must begin with a prompt:\n${text}`);
  const [, machine = '', command = '', shown = ''] = parts;
  return { machine, command, shown: linesOf(shown).filter((line) => !TERMINAL_ONLY.test(line)) };
}

/** Without their spacing, because the width of a column depends on its values. */
function linesOf(text: string): string[] {
  return text
    .split('\n')
    .map((line) => line.trim().replaceAll(/ +/g, ' '))
    .filter((line) => line !== '');
}

function patternOf(shown: string): RegExp {
  const source = shown
    .replaceAll(/[$()*+.?[\\\]^{|}]/g, String.raw`\$&`)
    .replaceAll(/\b[\da-f]{8}\b/g, String.raw`[\da-f]{8}(?:-[\da-f-]{27})?`)
    .replaceAll(/\bdev-\w+/g, String.raw`dev-\w+`)
    .replaceAll('…', '.*');
  return new RegExp(`^${source}$`);
}

/** The shown lines that the output lacks. A page may leave lines out, but not reorder them. `…` stands for any text, and a short id for any id. */
export function missingLines(shown: readonly string[], output: string): string[] {
  let rest = linesOf(output);
  return shown.filter((line) => {
    const pattern = patternOf(line);
    const at = rest.findIndex((printed) => pattern.test(printed));
    rest = rest.slice(at + 1);
    return at < 0;
  });
}
