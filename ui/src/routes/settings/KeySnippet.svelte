<script lang="ts">
  import { usePolled } from '../../app/polled.svelte.ts';
  import { createGridHttp } from '../../live/grid-http.ts';
  import SelectField from '../../parts/SelectField.svelte';
  import { exampleRequest } from '../models/model-state.ts';
  import RequestCode from '../playground/RequestCode.svelte';

  /** A request with a new key, for one of the models that this key may call. */
  const { key, origin }: { key: string; origin: string } = $props();
  const callable = usePolled(() => createGridHttp({ base: '', key, fetch: (url, init) => fetch(url, init) }).callableModels(), () => [], 60_000);
  const models = $derived(callable.value?.data ?? []);
  let name = $state('');
  const model = $derived(models.find(({ id }) => id === name) ?? models[0]);
</script>

{#if models.length > 1}
  <SelectField label="Model of the example" options={models.map(({ id }) => ({ value: id, text: id }))} bind:value={() => model?.id ?? '', (id) => (name = id)} />
{:else if callable.value && model === undefined}
  <p class="quiet">This key can call no model yet. Replace MODEL with a model’s name.</p>
{/if}
<RequestCode request={exampleRequest(model?.id ?? 'MODEL', model?.kind ?? 'chat')} {origin} {key} />
