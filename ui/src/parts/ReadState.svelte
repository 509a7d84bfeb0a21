<script lang="ts">
  import type { Polled } from '../app/polled.svelte.ts';
  import Problem from './Problem.svelte';
  import Skeleton from './Skeleton.svelte';

  /** Why a polled value could not be read, or a placeholder until it is there. */
  const { polled, what, verb = 'are', rows = 3 }: { polled: Pick<Polled<unknown>, 'value' | 'problem'>; what: string; verb?: 'is' | 'are'; rows?: number } = $props();
</script>

{#if polled.problem}<Problem problem={polled.problem} title="The {what} could not be read." again />
{:else if polled.value === null}<Skeleton label="The {what} {verb} loading" {rows} />{/if}
