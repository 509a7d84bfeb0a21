import { parse } from 'smol-toml';
import { z } from 'zod';

import { GridError } from '#runtime/errors.ts';

import { condaPackage } from './conda-file.ts';
import { parsed } from './package-files.ts';
import { pipRequirement } from './requirements-file.ts';

/** Inline script metadata (PEP 723): https://packaging.python.org/en/latest/specifications/inline-script-metadata/ */

const Metadata = z.object({ 'requires-python': z.string().optional(), dependencies: z.array(z.string()).default([]) });

export interface ScriptNeeds {
  /** As a conda package. */
  readonly python: string | undefined;
  readonly pip: string[];
}

/** Null if the script has no header. */
export function readScriptHeader(name: string, untrimmed: readonly string[]): ScriptNeeds | null {
  const lines = untrimmed.map((line) => line.trimEnd());
  const start = lines.indexOf('# /// script');
  if (start < 0) return null;
  const where = `the header of ${name}`;
  const rest = lines.slice(start + 1);
  const length = rest.findIndex((line) => !/^#(\s|$)/.test(line));
  const comments = length < 0 ? rest : rest.slice(0, length);
  const end = comments.lastIndexOf('# ///');
  if (end < 0) {
    throw new GridError('BAD_SPEC', `${where}, which starts in line ${start + 1}, has no end`, {
      fix: 'start each of its lines with "# ", and end it with the line "# ///"',
    });
  }
  const toml = comments.slice(0, end).map((line) => line.slice(2));
  const { 'requires-python': range, dependencies } = parsed(Metadata, tomlOf(toml.join('\n'), where), where);
  return {
    python: range === undefined ? undefined : condaPackage(`python${range.replaceAll(/\s/g, '').replace(/^(?=\d)/, '=')}`, where),
    pip: dependencies.map((line) => pipRequirement(line, where)),
  };
}

function tomlOf(text: string, where: string): unknown {
  try {
    return parse(text);
  } catch (cause) {
    const [problem] = (cause as Error).message.split('\n');
    throw new GridError('BAD_SPEC', `${where} cannot be read: ${problem}`, { cause, fix: 'write it as in: dependencies = ["numpy>=2"]' });
  }
}

/** The Python script that a command starts: `./x.py`, or the first operand of `python`. Shell text counts if it begins in that way. */
export function scriptOf(run: string | readonly string[]): string | undefined {
  const [program = '', ...words] = typeof run === 'string' ? run.trim().split(/\s+/) : run;
  if (program.endsWith('.py')) return program;
  if (!/^python[\d.]*$/.test(program)) return undefined;
  const at = words.findIndex((word, n) => !word.startsWith('-') && !/^-[WX]$/.test(words[n - 1] ?? ''));
  return at < 0 || words.slice(0, at).some((word) => /^-[a-zA-Z]*[cm]$/.test(word)) ? undefined : words[at];
}
