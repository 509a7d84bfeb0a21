import { readFileSync } from 'node:fs';
import path from 'node:path';

import { ROOT, version } from '#runtime/programs/locations.js';

/** package.json has the version. These files repeat it, because their readers cannot take it from there. */

const IN_FILE_NAMES = /(?<=corpgrid-|corpgrid-agent_)\d+\.\d+\.\d+/g;
const PLACES: Readonly<Record<string, RegExp>> = {
  'sdk/python/pyproject.toml': /(?<=^version = ")[^"]+/gm,
  'deploy/helm/Chart.yaml': /(?<=^(?:version|appVersion): ).+/gm,
  'docs/start/install.md': IN_FILE_NAMES,
  'docs/programs/python.md': IN_FILE_NAMES,
  'docs/operate/roll-out.md': IN_FILE_NAMES,
  'docs/operate/roll-out-windows.md': IN_FILE_NAMES,
};

/** The text of each file with the current version. */
export function versionCopies(): [file: string, text: string][] {
  return Object.entries(PLACES).map(([file, place]) => {
    const text = readFileSync(path.join(ROOT, file), 'utf8');
    if (text.search(place) < 0) throw new Error(`${file} has no version; correct ${import.meta.filename}`);
    return [file, text.replaceAll(place, version())];
  });
}
