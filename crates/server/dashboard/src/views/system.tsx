import { Empty, PageHeader } from "../components/layout";
import { useIsAdmin, useReadsAll } from "../state/session";
import { AuditView } from "./audit";
import { KeysView } from "./keys";
import { SettingsView } from "./settings";
import { StatisticsView } from "./statistics";

const TABS = [
  { id: "", title: "Statistics", View: StatisticsView, readsAll: true },
  { id: "settings", title: "Settings", View: SettingsView },
  { id: "audit", title: "Audit log", View: AuditView, adminOnly: true },
  { id: "keys", title: "API keys", View: KeysView, adminOnly: true },
];

export function SystemView({ id }: { id: string }) {
  const admin = useIsAdmin();
  const readsAll = useReadsAll();
  const tabs = TABS.filter((tab) => (admin || !tab.adminOnly) && (readsAll || !tab.readsAll));
  const current = id ? tabs.find((tab) => tab.id === id) : tabs[0];
  return (
    <>
      <PageHeader title="System">
        <nav class="tabs" aria-label="System">
          {tabs.map((tab) => (
            <a
              key={tab.id}
              href={`#/system/${tab.id}`}
              aria-current={tab === current ? "page" : undefined}
            >
              {tab.title}
            </a>
          ))}
        </nav>
      </PageHeader>
      {current ? (
        <current.View />
      ) : (
        <Empty title="Not available">
          Choose another tab{!admin && ", or log in with an admin key"}.
        </Empty>
      )}
    </>
  );
}
