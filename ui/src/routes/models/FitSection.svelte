<script lang="ts">
  import type { DeviceFit } from '#contract/inference/model-fit.ts';
  import type { ModelReport } from '#contract/inference/models.ts';

  import { useSession } from '../../app/context.ts';
  import { usePolled } from '../../app/polled.svelte.ts';
  import Button from '../../parts/Button.svelte';
  import Problem from '../../parts/Problem.svelte';
  import Section from '../../parts/Section.svelte';
  import Skeleton from '../../parts/Skeleton.svelte';
  import FitTable from './FitTable.svelte';
  import { isLoaded, placementsOf } from './model-state.ts';

  /** Where a stored model fits. `query` has the unsaved settings; without `onload` there are no buttons. */
  const { model, query, onload }: { model: ModelReport; query: string; onload: ((device: string) => void) | undefined } = $props();
  const POLL_MS = 5_000;
  const { http } = useSession();
  const estimate = usePolled(http.modelFit, () => [model.name, Object.fromEntries(new URLSearchParams(query))], POLL_MS);
</script>

{#snippet action({ device, fit }: DeviceFit)}
  {#if model.replicas.some((replica) => isLoaded(replica) && placementsOf(replica).some((part) => part.device === device))}
    <span>loaded here</span>
  {:else if fit !== 'none' && query === '' && model.settings.split === undefined}
    <Button onclick={() => onload?.(device)}>Load here</Button>
  {/if}
{/snippet}

<Section title="Fit" hint={query === '' ? 'by the total memory of each device' : 'with the unsaved settings'}>
  {#if estimate.problem}
    <Problem problem={estimate.problem} title="The fit could not be estimated." />
  {:else if estimate.value}
    <FitTable fit={estimate.value} action={onload && action} />
  {:else}
    <Skeleton label="The fit is being estimated" rows={2} />
  {/if}
</Section>
