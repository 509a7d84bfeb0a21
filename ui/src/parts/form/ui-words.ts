import { MACHINE_SETTINGS } from '#contract/agent/machine-limits.ts';
import { PERSON_SETTINGS } from '#contract/api/job-limits.ts';
import { TENANT_SETTINGS } from '#contract/api/tenant-policy.ts';
import { POOL_SETTINGS } from '#contract/pools/pool-settings.ts';
import type { Settings } from '#contract/setting.ts';
import type { FlagLabels } from '#sdk/client/run-flags/flag-labels.ts';

import { FORM_LABELS } from '../../routes/jobs/new/field-names.ts';

/** The grid words its advice for the CLI. The UI names its own pages and fields instead, and keeps a command for which it has none. */

const labelsOf = (settings: Settings): FlagLabels =>
  Object.fromEntries(Object.values(settings).map(({ flag, field }) => [flag.replace(/ .*/, ''), field.label]));

const TENANT_LABELS = labelsOf(TENANT_SETTINGS);
const MODEL_LABELS = {
  '--alias': 'Aliases',
  '--context': 'Context in tokens',
  '--keep-loaded': 'Minimum replicas',
  '--truncate': 'Truncate inputs that exceed the context',
};

/** The place of each command, and the fields there. The first match counts. A command with another flag stays. */
const PLACES: readonly (readonly [command: RegExp, place: string, fields?: FlagLabels])[] = [
  [/^tenants set \S+ --create$/, '“Create a tenant” under Settings → Tenants'],
  [/^tenants( set \S+|$)/, 'Settings → Tenants', TENANT_LABELS],
  [/^pools create .*/, '“Create a pool” under Settings → Pools'],
  [/^pools remove .*/, '“Pools” under “Edit” on a device’s page'],
  [/^pools( set \S+|$)/, 'Settings → Pools', { ...labelsOf(POOL_SETTINGS), '--tenants': 'Admitted tenants' }],
  [/^pools set \S+/, 'Settings → Pool limits', labelsOf(MACHINE_SETTINGS)],
  [/^keys create .*/, '“Create a key” under Settings → API keys'],
  [/^keys( limit(?: \w\S*)?| list$|$)/, 'Settings → API keys', labelsOf(PERSON_SETTINGS)],
  [/^tokens list$/, 'Settings → Enrolment tokens'],
  [/^tokens create$/, '“Add machine” on the Devices page'],
  [/^secrets( set \S+| delete$|$)/, 'Settings → Secrets'],
  [/^resources( set \S+ \S+)?$/, 'Settings → Resources'],
  [/^usage --storage$/, 'Settings → Storage'],
  [/^devices set \S+/, '“Edit” on the device’s page', { '--trusted': 'Trust this device', '--pools': 'Pools' }],
  [/^builders add \S+$/, '“Build environments” under “Edit” on a device’s page'],
  [/^devices$/, 'the Devices page'],
  [/^models set \S+/, 'the model’s settings', MODEL_LABELS],
  [/^models$/, 'the Models page'],
  [/^models pull( SOURCE)?$/, '“Pull a model” on the Models page'],
  [/^schedules( show \S+)?$/, 'the Schedules page'],
  [/^deployments( (show|entities) \S+)?$/, 'the Deployments page'],
  [/^environments$/, 'the Environments page'],
  [/^jobs$/, 'the Jobs page'],
  [/^resume \S+$/, '“Resume” on the job’s page'],
  [/^retry( \w\S*)? --failed --time \S+$/, '“Retry with other limits”'],
  [/^retry( \w\S*)? --failed$/, '“Retry failed shards”'],
  [/^jobs \S+ --priority \S+$/, '“Priority” on the job’s page'],
];

/** The flags that advice names without their command. Those that the agent has too are left out. */
const FLAG_LABELS: FlagLabels = {
  ...FORM_LABELS,
  '--allow-host': undefined,
  '--max-running': TENANT_LABELS['--max-running'],
  '--max-gpus': TENANT_LABELS['--max-gpus'],
  '--engine': 'Engine for embeddings and reranking',
  '--base': 'LoRA adapter for',
  '--sha256': 'Expected SHA-256',
};

/** Placeholders, and `on` and `off`, say nothing beside a field. */
function fieldWith(label: string, value = ''): string {
  return /^(on|off|allow|[A-Z,.]*)$/.test(value) ? `“${label}”` : `“${label}” set to \`${value.replaceAll("'", '')}\``;
}

function placeOf(command: string): string | undefined {
  for (const [pattern, place, fields] of PLACES) {
    if (!pattern.test(command)) continue;
    const [flag, value, ...more] = command.replace(pattern, '').split(' ').filter(Boolean);
    const label = flag && more.length === 0 && fields?.[flag];
    if (flag === undefined) return place;
    if (label) return `${fieldWith(label, value)} under ${place}`;
  }
  return undefined;
}

/** `labelOf` gives the labels of an open form, which take precedence. */
export function inUiWords(text: string, labelOf: (flag: string) => string | undefined = () => undefined): string {
  const labelFor = (flag: string): string | undefined => labelOf(flag) ?? FLAG_LABELS[flag];
  const pattern = /(run )?`([^`]+)`|\((?:corpgrid |(?=keys ))([^()`]+)\)|(?<![\w-])--\w[\w-]*/g;
  return text.replaceAll(pattern, (all, verb: string | undefined, code: string | undefined, bracketed: string | undefined) => {
    if (bracketed !== undefined) return `(${placeOf(bracketed) ?? all.slice(1, -1)})`;
    const place = code?.startsWith('corpgrid ') ? placeOf(code.slice('corpgrid '.length)) : undefined;
    if (place !== undefined) return verb === undefined ? place : `use ${place}`;
    const [, flag = '', value] = /^(--[\w-]+)(?: (\S+))?$/.exec(code ?? all) ?? [];
    const label = flag && labelFor(flag);
    return label ? `${verb ?? ''}${fieldWith(label, value)}${flag.startsWith('--no-') ? ' cleared' : ''}` : all;
  });
}
