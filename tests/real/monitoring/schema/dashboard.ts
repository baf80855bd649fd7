// Grafana's dashboard type leaves options, queries and units open. This type closes them with Grafana's other types.

import type * as grafana from "@grafana/grafana-foundation-sdk/dashboard";
import type * as prometheus from "@grafana/grafana-foundation-sdk/prometheus";
import type * as stat from "@grafana/grafana-foundation-sdk/stat";
import type * as timeseries from "@grafana/grafana-foundation-sdk/timeseries";
import type * as units from "@grafana/grafana-foundation-sdk/units";

/** `T` as JSON has it: with strings in place of enum members. */
type Json<T> = T extends string ? `${T}` : T extends object ? { [Key in keyof T]: Json<T[Key]> } : T;

interface FieldConfig extends grafana.FieldConfig {
  unit: (typeof units)[keyof typeof units];
  custom?: timeseries.FieldConfig;
}

interface Panel<Type extends string, Options> extends Omit<grafana.Panel, "targets"> {
  type: Type;
  options: Options;
  targets: Omit<prometheus.Dataquery, "_implementsDataqueryVariant">[];
  fieldConfig: { defaults: FieldConfig; overrides: grafana.FieldConfigSource["overrides"] };
}

interface StrictDashboard extends Omit<grafana.Dashboard, "panels"> {
  panels: (grafana.RowPanel | Panel<"stat", stat.Options> | Panel<"timeseries", timeseries.Options>)[];
}

export type Dashboard = Json<StrictDashboard>;
