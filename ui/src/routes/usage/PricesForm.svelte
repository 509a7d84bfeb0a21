<script lang="ts">
  import { untrack } from 'svelte';

  import type { Prices } from '#contract/api/usage-totals.ts';

  import { useSession } from '../../app/context.ts';
  import { edited } from '../../parts/form/edited.ts';
  import Form from '../../parts/Form.svelte';
  import NumberField from '../../parts/NumberField.svelte';
  import TextField from '../../parts/TextField.svelte';

  const { prices, onsaved, onclose }: { prices: Prices | null; onsaved: () => void; onclose: () => void } = $props();
  const { http } = useSession();

  const LABELS = {
    coreHour: 'Per core-hour',
    gpuHour: 'Per GPU-hour',
    millionPromptTokens: 'Per million prompt tokens',
    millionCompletionTokens: 'Per million completion tokens',
  } as const;
  const before = untrack(() => prices);
  let currency = $state(before?.currency ?? 'USD');
  const fields = $state((Object.keys(LABELS) as (keyof typeof LABELS)[]).map((name) => ({ name, value: before?.[name] || null })));

  const entered = () => ({ currency: currency.trim().toUpperCase(), ...Object.fromEntries(fields.map(({ name, value }) => [name, value ?? 0])) });
  const first = entered();

  async function save(): Promise<void> {
    await http.changePrices(edited(first, entered()));
    onsaved();
    onclose();
  }
</script>

<Form submit="Save" onsubmit={save} oncancel={onclose}>
  <p class="quiet">Enter what the same work would cost elsewhere. The prices apply to past usage too. Leave all empty to hide the worth.</p>
  <TextField label="Currency" name="currency" hint="A code such as USD, EUR or CHF." maxlength={3} required bind:value={currency} />
  {#each fields as field (field.name)}<NumberField label={LABELS[field.name]} name={field.name} min={0} step="any" bind:value={field.value} />{/each}
</Form>
