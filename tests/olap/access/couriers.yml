# Courier firms on one platform. The model uses every key of the model language, and has rules of every kind.
app: {name: couriers}
database:
  tables:
    parcels:
      source: {csv: parcels.csv}
      columns: {firm: text, sent: date, scanned: timestamptz, driver: text, service: text, ledger: int, shift: int,
                promoted: date, run: int, unit: text, state: text, pieces: int, weight: int, fee: int, delays: "double[]"}
    refills: {source: {csv: refills.csv}}
    quotas: {source: {csv: quotas.csv}}
    services: {source: {csv: services.csv}, key: service}
    drivers: {source: {csv: drivers.csv}, key: driver}
    licences: {source: {csv: licences.csv}}
    tips: {source: {csv: tips.csv}, key: driver}
    ledgers: {source: {csv: ledgers.csv}, key: id, columns: {id: int, above: int, label: text, sign: int, place: int}}
    factors: {source: {csv: factors.csv}, key: [unit, into]}
    dates: {source: {csv: dates.csv}, key: day}
    # These belong to firms, although their name, their join or their keys are those of calendars.
    work_periods: {source: {csv: work_periods.csv}, key: id}
    promotions: {source: {csv: promotions.csv}, key: began}
    runs: {source: {csv: runs.csv}, key: id}
  references:
    - parcels.service -> services.service
    - quotas.service -> services.service
    - parcels.driver -> drivers.driver
    - licences.driver -> drivers.driver
    - parcels.ledger -> ledgers.id
    - parcels.sent -> dates.day
    - parcels.shift -> work_periods.id
    - parcels.promoted -> promotions.began
    - parcels.run -> runs.id
catalogs: {everything: {cubes: all}}
schemas:
  Platform:
    caption: Platform
    description: All fact tables together.
    cubes:
      platform:
        caption: Platform
        description: Parcels, fuel, quotas and the list of services.
        replication: on-slicer
        shared-measures: []
        dimensions:
          Firm: [firm]
          Service: [services.speed, services.service]
          Time: {date: {shipping: sent, fuel: day, targets: day}, levels: [year, month, date]}
        measures:
          per_litre: {formula: shipped / litres}
          reached: {formula: shipped / quota}
        parts:
          fuel: {base: refills, dimensions: {Station: [station]}, measures: {litres: {sum: litres}}}
          offers: {base: services, measures: {offered: {count: "*"}}}
          targets:
            base: quotas
            dimensions: {Approval: [approval], Approver: [approver]}
            measures: {quota: {sum: quota}, stretch: {sum: stretch}}
          shipping:
            base: parcels
            aggregates: [[firm, driver], [firm, ledger_1, ledger_2]]
            dimensions:
              Staff:
                caption: Staff
                description: The people who drive.
                hierarchies:
                  Driver: {levels: [drivers.depot, driver], caption: Driver, description: By depot., folder: Staff, visible: true}
                  Rating: [drivers.rating]
              Licence: {through: licences, levels: [licence]}
              Ledger: {tree: ledgers, key: id, parent: above, levels: 2, name: label, sign: sign, order: {by: place},
                       caption: Ledger, description: The accounts of all firms., folder: Books, visible: true}
              Shift: [work_periods.note]
              Promotion: {levels: {slogan: promotions.slogan, promoted: promoted}}
              Run: {levels: {client: runs.client, driven: runs.driven}}
              Unit:
                levels:
                  unit: {column: unit, order: {descending: true}, caption: Unit, description: Of the weight., visible: true}
              Weekday: {levels: {weekday: {expression: isodow(sent), format: "0"}}}
              Load: {levels: {load: {expression: "CASE WHEN pieces > 3 THEN 'full' ELSE 'light' END", order: [light, full]}}}
              Activity:
                levels:
                  activity: {per: [driver], of: rows, order: {descending: true}, format: "0", visible: true,
                             caption: Activity, description: The parcels of a driver.}
              Income: {levels: {income: {per: [driver], of: wages}}}
              Leg: {elements: delays, caption: Leg, description: A part of the way., folder: Ways, visible: true}
            measures:
              rows: {count: "*", caption: Rows, description: All parcels., better: lower, folder: Counts, format: "0", visible: true}
              shipped: {sum: pieces}
              fees: {sum: fee, visible: false}
              net: {formula: shipped - fees}
              wages: {sum: drivers.wage, each: drivers}
              vans: {sum: drivers.vans, each: drivers}
              balance: {sum: pieces, signs: Ledger}
              mean: {avg: weight}
              lightest: {min: weight}
              heaviest: {max: weight}
              middle: {median: weight}
              heavy: {quantile: weight, q: 0.9}
              light: {quantile_disc: weight, q: 0.1}
              scatter: {variance: weight}
              deviation: {stddev: weight}
              driving: {count_distinct: driver}
              about: {approx_count_distinct: driver}
              product: {product: pieces / 3}
              freight: {sum_product: [pieces, weight]}
              squares: {square_sum: pieces}
              surplus: {long: pieces - 3}
              shortfall: {short: pieces - 3}
              one_unit: {single_value: unit}
              first_weight: {first: weight, by: scanned}
              last_weight: {last: weight, by: scanned}
              full_loads: {filter: shipped, where: {load: full}, any: [{unit: kg}, {speed: fast}]}
              by_bike: {at: shipped, members: {service: bike}, ignore: [Firm]}
              overall: {total: shipped, hierarchy: Firm, ignore: [Firm]}
              portion: {share: shipped, hierarchy: Driver, ignore: [Firm]}
              of_depot: {parent_value: shipped, hierarchy: Driver, ignore: [Firm]}
              in_depot: {parent_share: shipped, hierarchy: Driver, ignore: [Firm]}
              position: {rank: shipped, hierarchy: Driver, ascending: true, ignore: [Firm]}
              colleagues: {siblings: shipped, hierarchy: Driver, aggregate: avg, exclude_self: true}
              that_week: {siblings: shipped, hierarchy: Time, aggregate: sum, window: P7D}
              previous: {shift: shipped, hierarchy: Time}
              day_before: {shift: shipped, level: date, offset: 1, strict: true, partition: year, ignore: [Firm], keep: [weekday]}
              so_far: {cumulative: shipped, level: date}
              three_days: {cumulative: shipped, level: date, aggregate: sum, window: [-2, 0], partition: year, ignore: [Firm], keep: [weekday]}
              closing: {closing: shipped, level: date, per: [driver], ignore: [Firm], keep: [weekday]}
              opening: {opening: shipped, level: date, per: [driver], ignore: [Firm], keep: [weekday]}
              week_ago: {date_shift: shipped, level: date, by: P7D, ignore: [Firm], keep: [weekday]}
              typical: {per: [driver], of: shipped, aggregate: quantile, q: 0.5}
              busiest: {max_member: shipped, level: driver}
              idlest: {min_member: shipped, level: driver}
              in_kg: {lookup: factors.factor, by: {unit: unit}, where: {into: kg}}
              tip: {lookup: tips.tip, by: {driver: driver}}
              negated: {python: "pyarrow.compute:negate", of: [rows], type: bigint}
              delays: {sum: delays}
              delay_sum: {array_sum: delays}
              delay_mean: {array_avg: delays}
              delay_least: {array_min: delays}
              delay_most: {array_max: delays}
              delay_deviation: {array_stddev: delays}
              delay_count: {array_length: delays}
              delay_first: {array_element: delays, position: 1}
              delay_usual: {array_quantile: delays, q: 0.5}
              delay_scaled: {array_scale: delays, by: rows}
              delay_lowest: {array_lowest: delays, n: 1}
  Tracking:
    base: parcels
    cubes:
      tracking:
        caption: Tracking
        description: An ordinary cube, with the keys that the parts lack.
        auto: false
        trends: true
        time-zone: UTC
        calendars: [dates]
        aliases: {count_of_pieces: shipped, charges: fees}
        dimensions:
          Firm: [firm]
          Driver: [driver]
          Ledger: {tree: ledgers, parent: above, levels: 2, name: label}
          Scan: {date: scanned, levels: {year: {part: year}, month: {part: month}, date: {part: date}}}
          Season: {levels: {season: dates.season, day: dates.day}}
          Promotion: {levels: {slogan: promotions.slogan, promoted: promoted}}
          Unit: {levels: [unit], slicing: true, default: kg}
          State: {levels: [state], slicing: true}
        measures:
          shipped: {sum: pieces}
          fees: {sum: fee}
          wages: {sum: drivers.wage, each: drivers}
          so_far: {cumulative: shipped, level: day}
          closing: {closing: shipped, level: day}
          season_ago: {date_shift: shipped, level: day, by: {season: 1}}
          before_promotion: {date_shift: shipped, level: promoted, by: P9D}
security:
  viewers: {secret: the-secret-of-the-viewers, timeout: 2m}
  tokens:
    ant: {token: the-token-of-ant-0123456789, roles: [reader], groups: [firms], attributes: {firm: [ant]}}
    bee: {token: the-token-of-bee-0123456789, roles: [reader], groups: [firms], attributes: {firm: [bee]}}
    host: {token: the-token-of-host-0123456789, roles: [writer], groups: [hosts]}
  cube-rules:
    - {cube: platform, groups: [hosts]}
    - {cube: platform, groups: [firms], where: {firm: {user: firm}}, hide: [fees, wages, rating]}
    - {cube: fuel, groups: [hosts]}
    - {cube: offers, groups: "*", where: all}
    - {cube: targets, groups: [hosts]}
    - {cube: targets, groups: [firms], where: {firm: {user: firm}, approval: approved}, hide: [stretch, approver]}
    - {cube: tracking, groups: [hosts]}
    - {cube: tracking, groups: [firms], where: {firm: {user: firm}}, hide: [fees, wages], columns: [state, pieces]}
