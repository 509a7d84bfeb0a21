<script lang="ts">
  import { useSession } from '../../app/context.ts';
  import { loaded } from './loaded.svelte.ts';

  /** For a job with `cache` that reused nothing. */
  const { job }: { job: string } = $props();
  const { http } = useSession();
  const report = loaded(() => job, () => http.reuse(job));
</script>

{#if report.value?.why}<p class="quiet">No result was reused: {report.value.why}.</p>{/if}
