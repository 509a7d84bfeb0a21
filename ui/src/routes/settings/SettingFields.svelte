<script lang="ts" generics="T extends Settings">
  import { untrack } from 'svelte';
  import type { ZodNumber } from 'zod';

  import { type ChangeOf, mapSettings, type Setting, type Settings } from '#contract/setting.ts';

  import CheckField from '../../parts/CheckField.svelte';
  import { edited } from '../../parts/form/edited.ts';
  import { inUnit } from '../../parts/form/in-unit.ts';
  import { namesOf } from '../../parts/name-list.ts';
  import NumberField from '../../parts/NumberField.svelte';
  import SelectField from '../../parts/SelectField.svelte';
  import TextField from '../../parts/TextField.svelte';

  /** A field for each setting. An empty field removes its setting, and `change` returns the edited ones. `prefix` is their path in the request. */
  const { settings, values, prefix = '' }: { settings: T; values: object; prefix?: string } = $props();

  /** Fields show GiB and hours. */
  const UNITS: Partial<Record<Setting['kind'], number>> = { mib: 1024, bytes: 2 ** 30, cacheTime: 3_600 };
  const shown = (amount: number, kind: Setting['kind']): number => (UNITS[kind] === undefined ? amount : inUnit(amount, UNITS[kind]));
  const stored: Record<string, unknown> = untrack(() => ({ ...values }));
  const first = untrack(() => mapSettings(settings, ({ kind, checked }, name) => {
    const value = stored[name];
    return { isChecked: value === checked, number: typeof value === 'number' ? shown(value, kind) : null, text: [value].flat().join(', ') };
  }));
  const drafts = $state(structuredClone(first));

  function rangeOf({ kind, schema }: Setting): { min: number; max: number; step: 'any' | 1 } {
    const { minValue, maxValue, format } = schema as ZodNumber;
    return { min: shown(Number(minValue), kind), max: shown(Number(maxValue), kind), step: format === 'safeint' && UNITS[kind] === undefined ? 1 : 'any' };
  }

  function valueOf({ kind, schema, checked, options }: Setting, { isChecked, number, text }: (typeof first)[string], name: string): unknown {
    const unit = UNITS[kind];
    if (schema.type === 'boolean') return isChecked;
    if (schema.type === 'number') return number === null || unit === undefined ? number : Math.round(number * unit);
    if (schema.type === 'array') return namesOf(text);
    if (checked === undefined || options) return text.trim() || null;
    // A checkbox cannot show a stored `off`, so that value stays.
    return isChecked ? checked : stored[name] === 'off' && checked !== 'off' ? 'off' : null;
  }

  const valuesOf = (fields: typeof first) => mapSettings(settings, (setting, name) => fields[name] && valueOf(setting, fields[name], name));
  export const change = (): ChangeOf<T> => edited(valuesOf(first), valuesOf(drafts)) as ChangeOf<T>;
</script>

{#each Object.entries(drafts) as [key, draft] (key)}
  {const setting = $derived(settings[key]!)}
  {const field = $derived({ ...setting.field, name: prefix + key })}
  {#if setting.options}
    <SelectField {...field} options={Object.entries(setting.options).map(([value, text]) => ({ value, text }))} bind:value={draft.text} />
  {:else if setting.checked}
    <CheckField {...field} bind:checked={draft.isChecked} />
  {:else if setting.schema.type === 'number'}
    <NumberField placeholder="no limit" {...field} {...rangeOf(setting)} bind:value={draft.number} />
  {:else}
    <TextField {...field} bind:value={draft.text} />
  {/if}
{/each}
