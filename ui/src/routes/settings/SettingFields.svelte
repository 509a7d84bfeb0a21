<script lang="ts" generics="T extends Settings">
  import { untrack } from 'svelte';
  import type { ZodNumber } from 'zod';

  import { type ChangeOf, mapSettings, type Setting, type Settings } from '#contract/setting.ts';

  import CheckField from '../../parts/CheckField.svelte';
  import { namesOf } from '../../parts/name-list.ts';
  import NumberField from '../../parts/NumberField.svelte';
  import SelectField from '../../parts/SelectField.svelte';
  import TextField from '../../parts/TextField.svelte';

  /** A field for each setting. An empty field removes its setting. `prefix` is their path in the request. */
  const { settings, values, prefix = '' }: { settings: T; values: object; prefix?: string } = $props();

  /** Fields show GiB and hours. */
  const UNITS: Partial<Record<Setting['kind'], number>> = { mib: 1024, bytes: 2 ** 30, cacheTime: 3_600 };
  const stored: Record<string, unknown> = untrack(() => ({ ...values }));
  const first = untrack(() => mapSettings(settings, ({ kind, checked }, name) => {
    const value = stored[name];
    return { isChecked: value === checked, number: typeof value === 'number' ? value / (UNITS[kind] ?? 1) : null, text: [value].flat().join(', ') };
  }));
  const drafts = $state(structuredClone(first));

  function rangeOf({ kind, schema }: Setting): { min: number; max: number; step: 'any' | 1 } {
    const { minValue, maxValue, format } = schema as ZodNumber;
    const unit = UNITS[kind] ?? 1;
    return { min: kind === 'mib' ? 0 : Number(minValue) / unit, max: Number(maxValue) / unit, step: format === 'safeint' && unit === 1 ? 1 : 'any' };
  }

  function valueOf({ kind, schema, checked, options }: Setting, name: string): unknown {
    const draft = drafts[name];
    const unit = UNITS[kind];
    if (draft === undefined) return undefined;
    const { isChecked, number, text } = draft;
    if (schema.type === 'boolean') return isChecked;
    if (schema.type === 'number') return number === null || unit === undefined ? number : (kind === 'mib' ? Math.ceil : Math.round)(number * unit);
    if (schema.type === 'array') return text === first[name]?.text ? undefined : namesOf(text);
    if (checked === undefined || options) return text.trim() || null;
    // A checkbox cannot show a stored `off`, so that value stays.
    return isChecked ? checked : stored[name] === 'off' && checked !== 'off' ? 'off' : null;
  }

  export const change = (): ChangeOf<T> => mapSettings(settings, valueOf) as ChangeOf<T>;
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
