import { shellWord } from '#runtime/os/shell-word.ts';
import { flagOf } from '#sdk/client/run-flags/job-of-flags.ts';

const DEPLOY_FLAGS: Readonly<Record<string, string>> = {
  environment: '--no-environment',
  retryForSeconds: '--retry-for',
  'network.grid': '--grid-models',
  'constraints.power': '--power',
  'resources.gpu.minMemoryMiB': '--gpu-memory',
};

/** The flags that set these options of a deployment. The values of variables are left out, because they would end up in the logs of CI. */
export function flagsOf(value: unknown, field = ''): string[] {
  if (field.startsWith('env.')) return [`--env ${field.slice('env.'.length)}=…`];
  if (Array.isArray(value)) return value.flatMap((item) => flagsOf(item, field));
  if (typeof value === 'object' && value !== null)
    return Object.entries(value).flatMap(([key, part]) => flagsOf(part, field === '' ? key : `${field}.${key}`));
  const flag = DEPLOY_FLAGS[field] ?? flagOf(field);
  if (flag !== undefined && value === (field !== 'environment')) return [flag];
  const text = shellWord(`${String(value)}${field.endsWith('MiB') ? 'M' : field.endsWith('Seconds') ? 's' : ''}`);
  // Only the SDK has the other options.
  return [flag === undefined || value === false ? `${field}=${text}` : `${flag} ${text}`];
}
