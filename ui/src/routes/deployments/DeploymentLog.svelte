<script lang="ts">
  import type { DeploymentAddress } from '#sdk/client/api/deployments.ts';

  import { useSession } from '../../app/context.ts';
  import { usePolled } from '../../app/polled.svelte.ts';
  import ReadState from '../../parts/ReadState.svelte';
  import { logLines } from './log-lines.ts';
  import TextBlock from './TextBlock.svelte';

  /** The end of what the entities of a deployment, or one of them, have printed. */
  const { at, entity }: { at: DeploymentAddress; entity?: { kind: string; id: string } } = $props();
  const { http } = useSession();
  const polled = usePolled(http.deploymentLogs, () => [at, undefined, entity]);
  const lines = $derived(logLines(polled.value?.entries ?? [], entity));
</script>

{#if polled.problem || polled.value === null}
  <ReadState {polled} what="log" verb="is" rows={2} />
{:else if lines.length === 0}
  <p class="quiet">Nothing was printed recently.</p>
{:else}
  <TextBlock text={lines.join('\n')} />
{/if}
