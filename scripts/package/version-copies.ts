import { readFileSync } from 'node:fs';
import path from 'node:path';

import { LEVEL } from '#contract/level.ts';
import { ROOT, version } from '#runtime/programs/locations.js';

/** package.json has the version, and contract/level.ts the level. These files repeat them, because their readers cannot import them. */

const IN_FILE_NAMES = /(?<=corpgrid-|corpgrid-agent_)\d+\.\d+\.\d+/g;
const PLACES: Readonly<Record<string, RegExp>> = {
  'sdk/python/pyproject.toml': /(?<=^version = ")[^"]+/gm,
  'sdk/python/src/corpgrid/_version.py': /(?<=^VERSION = ")[^"]+/gm,
  'deploy/helm/Chart.yaml': /(?<=^(?:version|appVersion): ).+/gm,
  'docs/start/install.md': IN_FILE_NAMES,
  'docs/programs/python.md': IN_FILE_NAMES,
  'docs/operate/roll-out.md': IN_FILE_NAMES,
  'docs/operate/roll-out-windows.md': IN_FILE_NAMES,
};

const PYTHON_LEVEL = /(?<=^LEVEL = )\d+/m;

/** The text of each file with the current version and level. */
export function versionCopies(): [file: string, text: string][] {
  return Object.entries(PLACES).map(([file, place]) => {
    const text = readFileSync(path.join(ROOT, file), 'utf8');
    if (text.search(place) < 0) throw new Error(`${file} has no version; correct ${import.meta.filename}`);
    return [file, text.replaceAll(place, version()).replace(PYTHON_LEVEL, String(LEVEL))];
  });
}
