<script lang="ts">
  import { untrack } from 'svelte';

  import { KV_CACHE_TYPES } from '#contract/gguf/memory-estimate.ts';
  import { generatesText, kindOf } from '#contract/inference/model-kind.ts';
  import type { ModelReport } from '#contract/inference/models.ts';

  import { useMay, useSession } from '../../app/context.ts';
  import { keepDraft } from '../../app/keep-draft.svelte.ts';
  import Button from '../../parts/Button.svelte';
  import CheckField from '../../parts/CheckField.svelte';
  import Form from '../../parts/Form.svelte';
  import Notice from '../../parts/Notice.svelte';
  import NumberField from '../../parts/NumberField.svelte';
  import SelectField from '../../parts/SelectField.svelte';
  import TextField from '../../parts/TextField.svelte';
  import { SAMPLING_FIELDS, SAMPLING_KEYS } from './sampling-fields.ts';
  import { changeOf, fitQueryOf, valuesOf } from './settings-form.ts';

  /** `onfitquery` gets the unsaved settings that affect memory. */
  const { model, onfitquery }: { model: ModelReport; onfitquery: (query: string) => void } = $props();
  const { http } = useSession();
  const may = useMay();
  let saved = $state.raw(untrack(() => valuesOf(model)));
  let values = $state(untrack(() => valuesOf(model)));
  let hasSaved = $state(false);

  const change = $derived(changeOf(saved, values));
  const isEdited = $derived(Object.keys(change).length > 0);
  const draft = keepDraft('settings', () => values, (kept) => (values = kept), { saved: () => saved });
  const reported = $derived(JSON.stringify(valuesOf(model)));
  $effect(() => onfitquery(fitQueryOf(change)));
  // An untouched form follows changes that are made elsewhere.
  $effect(() => {
    void reported;
    untrack(() => isEdited || fill(model));
  });

  function fill(report: ModelReport): void {
    saved = valuesOf(report);
    values = valuesOf(report);
  }
  async function save(): Promise<void> {
    fill({ ...model, ...(await http.configureModel(model.name, change)) });
    hasSaved = true;
  }
</script>

{#snippet fields()}
  <NumberField label="Minimum replicas" name="minReplicas" hint="Each coordinator keeps this many loaded, one per device." min={0} max={1000} step={1} bind:value={values.minReplicas} />
  {#if model.stored}
    <div class="grid">
      <NumberField label="Context in tokens" name="contextSize" min={64} max={model.facts?.contextLength} step={1} placeholder="as fits" bind:value={values.contextSize} />
      <NumberField label="Sequences" name="sequences" min={1} max={64} step={1} placeholder="auto" bind:value={values.sequences} />
      <SelectField label="KV cache" name="kvCache" options={KV_CACHE_TYPES.map((value) => ({ value, text: value }))} bind:value={values.kvCache} />
    </div>
    <p class="quiet small">Changing one of these three reloads the model.</p>
  {:else if model.server}
    <NumberField label="Sequences" name="sequences" hint="The requests that one server gets at a time." min={1} max={64} step={1} placeholder="auto" bind:value={values.sequences} />
  {/if}
  <div class="grid">
    {#each SAMPLING_KEYS as key (key)}<NumberField {...SAMPLING_FIELDS[key]} placeholder="default" bind:value={values.sampling[key]} />{/each}
  </div>
  <TextField label="System prompt" name="system" rows={3} hint="For conversations that do not begin with one." bind:value={values.system} />
  <TextField label="Aliases" name="aliases" hint="Further names in requests, separated by commas." bind:value={values.aliases} />
  {#if generatesText(kindOf(model.facts))}
    <TextField label="Fallback" name="fallback" hint="The model that answers when no machine can serve this one." bind:value={values.fallback} />
  {:else}
    <CheckField label="Truncate inputs that exceed the context" bind:checked={values.truncate} />
  {/if}
  {#if !model.server}<CheckField label="Use drafts (speculative decoding)" bind:checked={values.drafts} />{/if}
  <TextField label="Sites" name="sites" hint="Only devices of these sites run the model. Separated by commas; empty for any." bind:value={values.sites} />
  <TextField label="Pools" name="pools" hint="Only devices of these pools run the model. Separated by commas; empty for any." bind:value={values.pools} />
  <CheckField label="Run only on trusted devices" bind:checked={values.trustedOnly} />
  {#each model.settings.baseLimits ?? [] as base (base.model)}<p class="quiet small">The device limits of the base model {base.model} apply as well.</p>{/each}
{/snippet}

{#if may('PUT /api/models/:name/settings')}
  <Form submit="Save settings" onsubmit={save}>
    {#if draft.wasRestored && isEdited && !hasSaved}
      <Notice tone="note"><div class="toolbar"><p>The form has your earlier input, which is not saved yet.</p><Button onclick={() => fill(model)}>Reset the form</Button></div></Notice>
    {/if}
    {@render fields()}
    {#if hasSaved && !isEdited}<Notice tone="good" role="status"><p>The settings are saved.</p></Notice>{/if}
  </Form>
{:else}
  <fieldset disabled>
    <legend class="hidden">Settings, which only an administrator can change</legend>
    {@render fields()}
  </fieldset>
{/if}

<style>
  fieldset,
  .grid {
    display: grid;
    gap: var(--sp-3);
  }
  fieldset {
    min-width: 0;
    padding: 0;
    border: 0;
  }
  .grid {
    grid-template-columns: repeat(auto-fill, minmax(112px, 1fr));
  }
</style>
