import { parse, TomlError } from 'smol-toml';
import { z } from 'zod';

import { GridError } from '#runtime/errors.ts';

import { condaPackage } from './conda-file.ts';
import { parsed, warnOfUnknown } from './package-files.ts';
import { pipRequirement } from './requirements-file.ts';

/** Inline script metadata (PEP 723): https://packaging.python.org/en/latest/specifications/inline-script-metadata/ */

const Metadata = z.object({
  'requires-python': z.string().optional(),
  dependencies: z.array(z.string()).default([]),
  tool: z.object({ uv: z.record(z.string(), z.unknown()).optional() }).optional(),
});

const START = '# /// script';
const MISSPELT_START = /^\s*#\s*\/{3}\s*(script|pyproject)$/i;
/** With these, uv takes a package from another place. Ignoring them would install an unrelated package of the same name. */
const UV_SOURCES = ['sources', 'index', 'index-url', 'extra-index-url', 'find-links', 'no-index'];

export interface ScriptNeeds {
  /** The required Python, written as a conda package. */
  readonly python: string | undefined;
  readonly pip: string[];
}

/** Null if the script has no header. */
export function readScriptHeader(
  name: string,
  untrimmed: readonly string[],
  warn: (text: string) => void = () => undefined,
): ScriptNeeds | null {
  const lines = untrimmed.map((line) => line.trimEnd());
  const start = lines.indexOf(START);
  if (start < 0) {
    const misspelt = lines.findIndex((line) => MISSPELT_START.test(line));
    if (misspelt >= 0)
      warn(`line ${misspelt + 1} of ${name} starts no header, so its packages are not installed: write exactly "${START}"`);
    return null;
  }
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
  if (rest.includes(START)) throw new GridError('BAD_SPEC', `${name} has more than one header`, { fix: 'merge them into one' });
  const value = tomlOf(toml.join('\n'), where, start + 1);
  const { 'requires-python': range, dependencies, tool } = parsed(Metadata, value, where);
  warnOfUnknown(value, Object.keys(Metadata.shape), where, warn);
  for (const setting of Object.keys(tool?.uv ?? {})) {
    if (!UV_SOURCES.includes(setting)) warn(`${where}: tool.uv.${setting} is ignored`);
    else {
      const fix = 'remove it: packages come from the indexes that the builder’s uv is configured with, or from NAME @ https://…';
      throw new GridError('BAD_SPEC', `${where}: tool.uv.${setting} is not supported`, { fix });
    }
  }
  return {
    python: pythonOf(range, where),
    pip: dependencies.map((line) => pipRequirement(line, where)),
  };
}

/** The conda package for a `requires-python`. */
export function pythonOf(range: string | undefined, where: string): string | undefined {
  return range === undefined ? undefined : condaPackage(`python${range.replaceAll(/\s/g, '').replace(/^(?=\d)/, '=')}`, where);
}

/** @param linesBefore the lines of the file that precede the text */
export function tomlOf(text: string, where: string, linesBefore = 0): unknown {
  try {
    return parse(text);
  } catch (cause) {
    if (!(cause instanceof TomlError)) throw cause;
    const problem = cause.message.replace(/^Invalid TOML document: |\n.*/gs, '');
    const fix = 'check the quotes, commas and brackets there and in the line before, as in: dependencies = ["numpy>=2", "pandas"]';
    throw new GridError('BAD_SPEC', `${where} cannot be read: line ${linesBefore + cause.line} is not valid TOML: ${problem}`, {
      cause,
      fix,
    });
  }
}
